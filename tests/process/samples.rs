//! The configuration files that zkd ships.

use std::fs;
use std::path::Path;

#[test]
fn no_sample_keeps_data_where_the_system_deletes_them() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut checked = 0;
    for entry in ["conf", "examples"].into_iter().flat_map(|dir| fs::read_dir(root.join(dir)).expect("lists")) {
        let file = entry.expect("reads").path();
        if file.extension().is_none_or(|extension| extension != "cfg") {
            continue;
        }
        for line in fs::read_to_string(&file).expect("reads").lines() {
            let Some(("dataDir" | "dataLogDir", dir)) = line.trim_start_matches('#').split_once('=') else { continue };
            let is_volatile =
                ["/tmp", "/var/tmp", "/run", "/dev/shm"].iter().any(|top| Path::new(dir).starts_with(top));
            assert!(!is_volatile, "{} has {line}", file.display());
            checked += 1;
        }
    }
    assert!(checked > 0);
}
