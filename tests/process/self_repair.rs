//! A member with damaged files.
