//! How much memory this process may use, and how much it uses.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The lowest memory limit of this process's cgroup and of its ancestors.
pub(crate) struct CgroupLimit {
    pub(crate) bytes: usize,
    /// The `memory.stat` of the cgroup that has the limit.
    stat: PathBuf,
}

impl CgroupLimit {
    pub(crate) fn find() -> Option<CgroupLimit> {
        let read = |path| read_to_string(path).unwrap_or_default();
        CgroupLimit::lowest(&limit_files(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo")))
    }

    fn lowest(files: &[PathBuf]) -> Option<CgroupLimit> {
        let limits = files.iter().filter_map(|file| {
            let bytes = read_to_string(file).ok()?.trim().parse().ok()?;
            Some(CgroupLimit { bytes, stat: file.with_file_name("memory.stat") })
        });
        limits.min_by_key(|limit| limit.bytes)
    }

    /// By how much socket buffers exceed half of the margin between `memory_limit` and this limit. The other half is for
    /// the file cache. `None` with cgroup v1, whose limit does not include them.
    pub(crate) fn excess_socket_bytes(&self, memory_limit: usize) -> Option<usize> {
        let stat = read_to_string(&self.stat).ok()?;
        let bytes: usize =
            stat.lines().find_map(|line| line.strip_prefix("sock "))?.parse().ok()?;
        Some(bytes.saturating_sub(self.bytes.saturating_sub(memory_limit) / 2))
    }
}

/// The least of the machine's memory and the limits of this process's cgroups, in bytes.
pub(crate) fn allowed_bytes() -> Option<usize> {
    let cgroup = CgroupLimit::find().map(|limit| limit.bytes);
    cgroup.into_iter().chain(field_bytes("/proc/meminfo", "MemTotal:")).min()
}

pub(crate) fn resident_bytes() -> Option<usize> {
    field_bytes("/proc/self/status", "VmRSS:")
}

fn field_bytes(path: &str, name: &str) -> Option<usize> {
    let text = read_to_string(path).ok()?;
    let kib: usize = text.split_once(name)?.1.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1024)
}

/// The files with the limits of this process's cgroup and of its ancestors, for v1 and v2.
fn limit_files(cgroups: &str, mounts: &str) -> Vec<PathBuf> {
    let of_mount = |mount: &str| {
        let (place, kind) = mount.split_once(" - ")?;
        let (controller, names): (_, &[&str]) = match kind.split(' ').next()? {
            "cgroup2" => ("", &["memory.max", "memory.high"]),
            "cgroup" if kind.split([' ', ',']).any(|option| option == "memory") => {
                ("memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let own = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        })?;
        let mut fields = place.split(' ').skip(3);
        let (root, point) = (fields.next()?, Path::new(fields.next()?));
        let groups = Path::new(own).strip_prefix(root).ok()?.ancestors();
        Some(
            groups
                .flat_map(|group| names.iter().map(move |name| point.join(group).join(name)))
                .collect::<Vec<_>>(),
        )
    };
    mounts.lines().filter_map(of_mount).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_of_the_limiting_cgroup_count_beyond_half_of_the_margin() {
        let root = tempfile::tempdir().expect("a directory");
        let groups = [("max", "sock 1"), ("1000", "sock_throttled 7\nsock 300"), ("2000", "rss 9")];
        let files = groups.map(|(limit, stat)| {
            let group = root.path().join(limit);
            std::fs::create_dir(&group).expect("a directory");
            std::fs::write(group.join("memory.stat"), stat).expect("a file");
            std::fs::write(group.join("memory.max"), limit).expect("a file");
            group.join("memory.max")
        });
        let excess =
            |files, limit| CgroupLimit::lowest(files).expect("a limit").excess_socket_bytes(limit);
        assert_eq!(
            [100, 900, 5000].map(|limit| excess(&files[..], limit)),
            [0, 250, 300].map(Some)
        );
        assert_eq!(excess(&files[2..], 900), None);
    }

    #[test]
    fn limits_are_read_from_the_own_cgroup_upwards() {
        let v2 = limit_files("0::/a", "30 2 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw");
        assert_eq!(
            v2,
            ["/cg/a/memory.max", "/cg/a/memory.high", "/cg/memory.max", "/cg/memory.high"]
                .map(PathBuf::from)
        );
        let mounts = "1 2 0:1 / /cpu rw - cgroup cgroup rw,cpu\n\
                      3 2 0:2 /docker/c /mem ro - cgroup cgroup rw,memory";
        let v1 = limit_files("5:cpu:/x\n4:memory:/docker/c\n0::/", mounts);
        assert_eq!(v1, [PathBuf::from("/mem/memory.limit_in_bytes")]);
    }
}
