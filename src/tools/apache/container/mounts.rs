//! Finds out whether a directory outlasts its container.

use std::path::{Path, PathBuf};

/// Where a directory is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Storage {
    /// In the container's own file system.
    Container,
    /// In a volume that the engine has made because an image declares it. `docker compose down` drops it.
    UnnamedVolume,
    /// In a tmpfs, by which the user says that the files need not be kept.
    Memory,
    /// In something that the user has mounted.
    Volume,
}

struct Mount {
    point: PathBuf,
    storage: Storage,
}

/// The mounts of this process, in the order in which they were made.
pub(super) struct Mounts(Vec<Mount>);

impl Mounts {
    /// Without /proc, no mounts are known.
    pub(super) fn read() -> Self {
        Self::parse(&zkd_io::platform::read_kernel_file("/proc/self/mountinfo").unwrap_or_default())
    }

    /// Parses the format of /proc/self/mountinfo.
    pub(super) fn parse(text: &str) -> Self {
        let mut mounts = Vec::new();
        for line in text.lines() {
            let mut fields = line.split(' ').skip(3);
            let (Some(source), Some(point)) = (fields.next(), fields.next()) else { continue };
            let storage = if point == "/" {
                Storage::Container
            } else if source == "/" && line.contains(" - tmpfs ") {
                Storage::Memory
            } else if source.split('/').any(is_generated_name) {
                Storage::UnnamedVolume
            } else {
                Storage::Volume
            };
            mounts.push(Mount { point: point.replace("\\040", " ").into(), storage });
        }
        Self(mounts)
    }

    /// Where volumes are mounted, named or not.
    pub(super) fn volumes(&self) -> impl Iterator<Item = &Path> {
        let is_kernels = |point: &Path| ["/dev", "/proc", "/sys"].iter().any(|dir| point.starts_with(dir));
        let volumes = self.0.iter().filter(|mount| matches!(mount.storage, Storage::Volume | Storage::UnnamedVolume));
        volumes.map(|mount| mount.point.as_path()).filter(move |point| !is_kernels(point))
    }

    /// The directory need not exist yet.
    pub(super) fn storage(&self, dir: &Path) -> Storage {
        let dir = resolved(dir);
        let above = self.0.iter().filter(|mount| dir.starts_with(&mount.point));
        let innermost = above.max_by_key(|mount| mount.point.components().count());
        innermost.map_or(Storage::Container, |mount| mount.storage)
    }
}

/// Docker, Podman and containerd name such a volume with 64 random hexadecimal digits.
fn is_generated_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The absolute path, without links in the part that exists.
pub(super) fn resolved(dir: &Path) -> PathBuf {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    for ancestor in dir.ancestors() {
        if let (Ok(real), Ok(rest)) = (ancestor.canonicalize(), dir.strip_prefix(ancestor)) {
            return real.components().chain(rest.components()).collect();
        }
    }
    dir
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_stores_a_directory() {
        let random = "0123456789abcdef".repeat(4);
        let mounts = Mounts::parse(&format!(
            "1 0 0:50 /vfs/{random} / rw - overlay overlay rw\n\
             2 1 8:1 /docker/volumes/zk_data/_data /no\\040where rw - ext4 /dev/sda1 rw\n\
             3 2 8:1 /docker/volumes/{random}/_data /no\\040where/log rw - ext4 /dev/sda1 rw\n\
             4 1 0:51 / /scratch rw - tmpfs tmpfs rw\n\
             short\n"
        ));
        let storage = |dir: &str| mounts.storage(Path::new(dir));
        assert_eq!(storage("/no where/data"), Storage::Volume);
        assert_eq!(storage("/no where/log"), Storage::UnnamedVolume);
        assert_eq!(storage("/scratch/data"), Storage::Memory);
        assert_eq!(storage("/no wherever"), Storage::Container);
    }
}
