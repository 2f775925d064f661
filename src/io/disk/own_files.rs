//! Creates and changes files so that neither the server's user nor a copy made with hard links is harmed.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags, RawMode, XattrFlags};

use super::atomic_file::replace;
use super::directory::{Directory, parent};
use super::volume::is_out_of_space;

const ACCESS_CONTROL_LIST: &str = "system.posix_acl_access";
const SELINUX_LABEL: &str = "security.selinux";
/// Linux stores no longer value in an extended attribute.
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;

/// Creates an empty file in place of any other of that name. If root creates it, it belongs to the owner of its directory: after
/// one start as root, the server's own user must still be able to read it.
pub fn create_file(dir: &Directory, name: &str) -> io::Result<File> {
    let file = create_new(dir, name, 0o666)?;
    give_away(&file, &dir.metadata()?);
    Ok(file)
}

/// The same for a file with the owner, the permissions, the access control list and the SELinux label of another one, as far as
/// this user may set them.
pub(super) fn create_file_like(dir: &Directory, name: &str, like: &Path) -> io::Result<File> {
    let model = fs::metadata(like)?;
    // Nobody else may open it before it has its permissions, because an open file stays readable.
    let file = create_new(dir, name, 0o600)?;
    give_away(&file, &model);
    let _if_a_member = fchown(&file, None, Some(model.gid()));
    // The directory may have passed on a list of its own.
    let _if_it_has_one = rustix::fs::fremovexattr(&file, ACCESS_CONTROL_LIST);
    file.set_permissions(model.permissions())?;
    for name in [ACCESS_CONTROL_LIST, SELINUX_LABEL] {
        if let Some(value) = attribute(like, name) {
            let _if_permitted = rustix::fs::fsetxattr(&file, name, &value, XattrFlags::empty());
        }
    }
    Ok(file)
}

/// A file's access control list as the kernel stores it; `None` if its mode says all.
pub fn access_control_list(path: &Path) -> Option<Vec<u8>> {
    attribute(path, ACCESS_CONTROL_LIST)
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0_u8; ATTRIBUTE_BYTES_MAX];
    let length = rustix::fs::getxattr(path, name, value.as_mut_slice()).ok()?;
    value.truncate(length);
    Some(value)
}

/// It follows no link, so that root neither overwrites nor gives away the file that a link leads to.
fn create_new(dir: &Directory, name: &str, mode: RawMode) -> io::Result<File> {
    let create = || dir.open_with(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, Mode::from_raw_mode(mode));
    let created = match create() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => dir.remove(name).and_then(|()| create()),
        created => created,
    };
    created.map_err(|error| name_inodes(error, dir))
}

/// Creates a directory and its missing parents, with owners as by [`create_file`], and flushes their names.
///
/// # Errors
/// File system errors.
pub fn create_directory(dir: &Path) -> io::Result<()> {
    let absent: Vec<_> = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.is_dir()).collect();
    for dir in absent.into_iter().rev() {
        // A path that ends in `..` exists once its parent does.
        match dir.file_name().map(|name| name.to_str()) {
            Some(Some(name)) => drop(create_subdirectory(&Directory::open(parent(dir))?, name)?),
            Some(None) => fs::create_dir(dir)?,
            None => {}
        }
    }
    Ok(())
}

/// Opens a directory in `parent`, and creates it like [`create_directory`] if it is missing.
pub fn create_subdirectory(parent: &Directory, name: &str) -> io::Result<Directory> {
    if let Err(error) = parent.make_subdirectory(name) {
        return parent.subdirectory(name).map_err(|_| name_inodes(error, parent));
    }
    // The parent's owner could have put a link in its place.
    let created = parent.subdirectory_with(name, OFlags::NOFOLLOW)?;
    if rustix::process::geteuid().is_root() {
        let (handle, owner) = (created.handle(), parent.metadata()?);
        // The server's user may have its access to the parent through the group.
        if owner.gid() != 0 {
            let mode = handle.metadata()?.mode() | owner.mode() & 0o070;
            let _if_supported = handle.set_permissions(Permissions::from_mode(mode));
        }
        give_away(&handle, &owner);
    }
    parent.sync()?;
    Ok(created)
}

/// Opens a file to change it in place, and creates it if it is missing. If it has another hard link, as after `cp -al`, or belongs
/// to another user, it is first replaced by a copy of at most `kept_bytes`.
///
/// # Errors
/// File system errors.
pub fn open_unshared(dir: &Directory, name: &str, kept_bytes: u64) -> io::Result<File> {
    match dir.open_to_change(name) {
        Ok(file) if file.metadata()?.nlink() <= 1 => return Ok(file),
        Err(error) if error.kind() == ErrorKind::NotFound => return create_file(dir, name),
        Err(error) if error.kind() != ErrorKind::PermissionDenied => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let mut kept = dir.open_file(name)?.take(kept_bytes);
    replace(dir, name, &mut |out| io::copy(&mut kept, out).map(drop))?;
    dir.open_to_change(name)
}

fn give_away(file: &File, owner: &Metadata) {
    if rustix::process::geteuid().is_root() {
        // A container or an NFS server may not allow it. Then the file stays root's, as with Apache.
        let _if_permitted = fchown(file, Some(owner.uid()), Some(owner.gid()));
    }
}

/// The system says "No space left on device" when the inodes are used up, too.
fn name_inodes(error: io::Error, dir: &Directory) -> io::Error {
    if is_out_of_space(&error) && dir.volume().last_inodes == Some(0) {
        return io::Error::new(error.kind(), format!("the disk of {dir} has no free inodes (see df -i)"));
    }
    error
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_hard_link_keeps_the_old_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, link] = ["file", "link"].map(|name| dir.path().join(name));
        let read = |path: &Path| fs::read_to_string(path).expect("reads");
        let open = |kept_bytes| open_unshared(&Directory::open(dir.path())?, "file", kept_bytes);
        open(u64::MAX).and_then(|mut file| file.write_all(b"abcd")).expect("creates");
        let inode = fs::metadata(&path).expect("there").ino();
        assert_eq!(open(0).and_then(|file| file.metadata()).expect("opens").ino(), inode, "no copy");
        fs::hard_link(&path, &link).expect("links");
        open(3).and_then(|mut file| file.write_all(b"x")).expect("writes");
        assert_eq!([read(&path), read(&link)], ["xbc", "abcd"]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_like_another_has_its_access_control_list_and_not_the_directorys() {
        /// The kernel's form of a list that lets the owner and this user read.
        fn list(user: u32) -> Vec<u8> {
            let mut bytes = 2_u32.to_le_bytes().to_vec();
            for (tag, rights, id) in
                [(1_u16, 6_u16, u32::MAX), (2, 4, user), (4, 0, u32::MAX), (16, 4, u32::MAX), (32, 0, u32::MAX)]
            {
                bytes.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
            }
            bytes
        }
        let dir = tempfile::tempdir().expect("a directory");
        let [plain, listed, new] = ["plain", "listed", "new"].map(|name| dir.path().join(name));
        fs::write(&plain, "").and_then(|()| fs::write(&listed, "")).expect("writes");
        rustix::fs::setxattr(&listed, ACCESS_CONTROL_LIST, &list(7), XattrFlags::empty())
            .expect("a file system with lists");
        rustix::fs::setxattr(dir.path(), "system.posix_acl_default", &list(8), XattrFlags::empty()).expect("sets");
        for (like, expected) in [(&listed, Some(list(7))), (&plain, None)] {
            create_file_like(&Directory::open(dir.path()).expect("opens"), "new", like).expect("creates");
            assert_eq!(access_control_list(&new), expected);
        }
    }

    #[test]
    fn a_new_file_is_not_written_through_a_link() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, target] = ["tmp.log.1", "target"].map(|name| dir.path().join(name));
        fs::write(&target, "kept").expect("writes");
        std::os::unix::fs::symlink(&target, &path).expect("links");
        let dir = Directory::open(dir.path()).expect("opens");
        create_file(&dir, "tmp.log.1").and_then(|mut file| file.write_all(b"new")).expect("creates");
        assert_eq!(fs::read_to_string(&target).expect("reads"), "kept");
    }
}
