//! A node's own file system on a loop device, which can be frozen, filled and shut down as by a power cut.

use crate::drills::{Outcome, ensure};
use crate::foreign::run;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

/// The mount points. A process that writes to a frozen file system cannot be killed, so every exit must thaw them.
static MOUNTED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

#[derive(Clone, Copy, Debug)]
pub enum FileSystem {
    Ext4,
    Xfs,
}

/// Thawed and unmounted on drop. The loop device is detached with its last mount.
pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
    bytes: u64,
}

/// An `xfs_io` that has the disk open and waits for its command, so that a shutdown is not delayed by a process start.
pub struct Shutdown<'a> {
    disk: &'a Disk,
    xfs_io: Child,
}

/// Thaws its disk on drop.
pub struct Frozen<'a>(&'a Disk);

impl Disk {
    /// Creates the file system in a node's directory, and points that directory's `data` into it.
    pub fn mount(node: &Path, file_system: FileSystem, bytes: u64) -> Outcome<Disk> {
        let (image, mount) = (node.join("disk.img"), node.join("disk"));
        fs::create_dir_all(&mount)?;
        File::create(&image)?.set_len(bytes)?;
        match file_system {
            // No blocks are reserved for root, as whom the nodes run.
            FileSystem::Ext4 => run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?,
            FileSystem::Xfs => run(Command::new("mkfs.xfs").arg("-q").arg(&image))?,
        }
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&mount))?;
        mounted().push(mount.clone());
        let disk = Disk { image, mount, bytes };
        fs::create_dir(disk.data())?;
        rustix::fs::syncfs(File::open(&disk.mount)?)?;
        symlink("disk/data", node.join("data"))?;
        Ok(disk)
    }

    pub fn data(&self) -> PathBuf {
        self.mount.join("data")
    }

    pub fn prepare_shutdown(&self) -> Outcome<Shutdown<'_>> {
        let _excludes_release = mounted();
        self.check_mounted()?;
        let mut command = Command::new("xfs_io");
        // Unlike the mount point, this path exists only on the disk, so it cannot name the enclosing file system.
        command.arg("-x").arg(self.data()).stdin(Stdio::piped()).stdout(Stdio::null());
        Ok(Shutdown { disk: self, xfs_io: command.spawn()? })
    }

    fn remount(&self) -> Outcome {
        run(Command::new("umount").arg(&self.mount))?;
        Ok(run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount))?)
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
        let _ = run(Command::new("fallocate").args(["--length", &self.bytes.to_string()]).arg(self.filler()));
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

impl Shutdown<'_> {
    /// Shuts the file system down without flushing its data or its log. ext4 and XFS share this ioctl.
    pub fn trigger(&mut self) -> Outcome {
        let _excludes_release = mounted();
        self.disk.check_mounted()?;
        Ok(self.xfs_io.stdin.take().ok_or("the disk is already shut down")?.write_all(b"shutdown\n")?)
    }

    /// Waits for the shutdown, and checks that it took effect.
    pub fn finish(mut self) -> Outcome {
        self.xfs_io.wait()?;
        let is_down = File::create(self.disk.mount.join("probe")).is_err();
        ensure(is_down, format!("{} is still writable after its shutdown", self.disk.mount.display()))
    }
}

impl Drop for Shutdown<'_> {
    fn drop(&mut self) {
        // This closes its input, at whose end it exits.
        let _ = self.xfs_io.wait();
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

/// Drops the cached contents of these disks, and recovers their file systems from their devices.
pub fn remount(disks: &[&Disk]) -> Outcome {
    let _excludes_release = mounted();
    thread::scope(|scope| {
        let threads = Vec::from_iter(disks.iter().map(|disk| scope.spawn(|| disk.remount())));
        threads.into_iter().try_for_each(|thread| thread.join().expect("a remount does not panic"))
    })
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
