//! A node's own ext4 file system on a loop device, which can be frozen and filled.

use crate::drills::{Outcome, ensure};
use crate::foreign::run;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

const IMAGE_BYTES: u64 = 1 << 30;

/// The mount points. A process that writes to a frozen file system cannot be killed, so every exit must thaw them.
static MOUNTED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Thawed and unmounted on drop.
pub struct Disk {
    mount: PathBuf,
}

/// Thaws its disk on drop.
pub struct Frozen<'a>(&'a Disk);

impl Disk {
    /// Creates the file system in a node's directory, and points that directory's `data` into it.
    pub fn mount(node: &Path) -> Outcome<Disk> {
        let (image, mount) = (node.join("disk.img"), node.join("disk"));
        fs::create_dir_all(&mount)?;
        File::create(&image)?.set_len(IMAGE_BYTES)?;
        // No blocks are reserved for root, as whom the nodes run.
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&mount))?;
        mounted().push(mount.clone());
        let disk = Disk { mount };
        fs::create_dir(disk.mount.join("data"))?;
        symlink("disk/data", node.join("data"))?;
        Ok(disk)
    }

    pub fn freeze(&self) -> Outcome<Frozen<'_>> {
        let _excludes_release = mounted();
        self.check_mounted()?;
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.mount))?;
        Ok(Frozen(self))
    }

    /// Takes all free space.
    pub fn fill(&self) -> Outcome {
        let _excludes_release = mounted();
        self.check_mounted()?;
        // It fails when the disk is full, and keeps what it has allocated.
        let _ = run(Command::new("fallocate").args(["--length", &IMAGE_BYTES.to_string()]).arg(self.filler()));
        let mut filler = File::options().append(true).open(self.filler())?;
        while filler.write_all(&[0; 4096]).is_ok() {}
        Ok(())
    }

    pub fn free(&self) -> Outcome {
        Ok(fs::remove_file(self.filler())?)
    }

    fn filler(&self) -> PathBuf {
        self.mount.join("filler")
    }

    /// A fault on a plain directory would hit the file system that contains it.
    fn check_mounted(&self) -> Outcome {
        ensure(is_mount_point(&self.mount), format!("{} is not mounted", self.mount.display()))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        mounted().extract_if(.., |mount| *mount == self.mount).for_each(|mount| release(&mount));
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        thaw(&self.0.mount);
    }
}

/// For an interrupted run: thaws and unmounts all disks, and blocks all further faults on them.
pub fn release_all() {
    let mounts = mounted();
    mounts.iter().for_each(|mount| release(mount));
    std::mem::forget(mounts);
}

fn mounted() -> MutexGuard<'static, Vec<PathBuf>> {
    MOUNTED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn release(mount: &Path) {
    thaw(mount);
    if let Err(error) = run(Command::new("umount").arg("--lazy").arg(mount)) {
        eprintln!("{error}");
    }
}

fn thaw(mount: &Path) {
    if is_mount_point(mount) {
        // It fails if the file system is not frozen.
        let _ = run(Command::new("fsfreeze").arg("--unfreeze").arg(mount));
    }
}

fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
    device(path).zip(path.parent().and_then(device)).is_some_and(|(own, parent)| own != parent)
}
