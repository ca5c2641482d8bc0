//! Finds the memory limit of this process in the control groups of Linux, in both versions.

use std::path::{Path, PathBuf};

/// The lowest limit of the group of this process and of its parents. `read` returns the content of a file.
pub(super) fn memory_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read("/proc/self/cgroup".as_ref())?;
    let mounts = read("/proc/self/mountinfo".as_ref())?;
    let limits = mounts.lines().filter_map(|mount| {
        let (place, kind) = mount.split_once(" - ")?;
        let controller = match kind.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => "",
            ["cgroup", _, options] if options.split(',').any(|option| option == "memory") => "memory",
            _ => return None,
        };
        let group = groups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(Path::new(group))
        })?;
        // A container sees only a part of the tree.
        let mut place = place.split(' ').skip(3);
        let root = unescape(place.next()?);
        let mounted_at = unescape(place.next()?);
        let visible = group.strip_prefix(root).ok()?.ancestors();
        visible.filter_map(|group| limit_in(&mounted_at.join(group), &read)).min()
    });
    limits.min()
}

/// `mountinfo` has octal escapes for four characters, and `/proc/self/cgroup` has none. The names of systemd often contain a backslash.
fn unescape(path: &str) -> PathBuf {
    // The backslash comes last, so that it cannot begin another escape.
    path.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\").into()
}

fn limit_in(group: &Path, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    // Above `memory.high`, the kernel slows a process so much that it cannot serve. Version 1 also tells the limit of hidden parents.
    let places = [("memory.max", ""), ("memory.high", ""), ("memory.stat", "hierarchical_memory_limit ")];
    let limit = |(file, name): (&str, &str)| {
        read(&group.join(file))?.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok())
    };
    places.into_iter().chain([("memory.limit_in_bytes", "")]).filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let own = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        memory_limit(|path| {
            own.iter()
                .chain(files)
                .find(|(name, _)| Path::new(name) == path)
                .map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_all_parents() {
        let mounts = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        let own = ("/cg/a.slice/b.service/memory.max", "max");
        let found = |parent| limit("0::/a.slice/b.service", mounts, &[own, parent]);
        assert_eq!(found(("/cg/a.slice/memory.max", "500")), Some(500));
        assert_eq!(found(("/cg/a.slice/memory.high", "400")), Some(400));
        assert_eq!(found(("/cg/other.slice/memory.max", "1")), None);
        assert_eq!(limit("0::/", mounts, &[("/cg/memory.max", "300")]), Some(300));
    }

    #[test]
    fn version_1_has_the_limit_of_parents_that_a_container_cannot_see() {
        let groups = "5:cpu,cpuacct:/x\n4:memory:/pods/p/c\n0::/";
        let mounts = "1 0 0:1 / /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n2 0 0:2 /pods/p/c /cg/memory ro - cgroup cgroup rw,memory";
        let own = ("/cg/memory/memory.limit_in_bytes", "900");
        assert_eq!(limit(groups, mounts, &[own]), Some(900));
        let stat = ("/cg/memory/memory.stat", "cache 1\nhierarchical_memory_limit 700");
        assert_eq!(limit(groups, mounts, &[own, stat]), Some(700));
        assert_eq!(limit("", "", &[own]), None);
    }

    #[test]
    fn the_escapes_of_mountinfo_are_decoded() {
        let mounts = r"30 24 0:26 /a\134x2db\134040 /my\040cg rw - cgroup2 cgroup2 rw";
        assert_eq!(limit(r"0::/a\x2db\040/c", mounts, &[("/my cg/c/memory.max", "300")]), Some(300));
    }
}
