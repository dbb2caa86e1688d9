//! `cargo xtask dist`: builds a static binary, a Debian package and a container build context, and smoke-tests the binary.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const USAGE: &str = "usage: cargo xtask dist [--target TRIPLE]

  --target TRIPLE  x86_64-unknown-linux-musl (the default on such a machine) or aarch64-unknown-linux-musl;
                   with gnu in place of musl, a dynamically linked binary, which Kerberos needs";

/// The size limit of the binary, in bytes.
const SIZE_MAX: u64 = 80 << 20;
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub fn run(options: &[String]) -> Result<(), String> {
    let target = match options {
        [] => format!("{}-unknown-linux-musl", std::env::consts::ARCH),
        [name, target] if name == "--target" => target.clone(),
        _ => return Err(USAGE.to_owned()),
    };
    let arch = match target.split('-').next() {
        Some("x86_64") => "amd64",
        Some("aarch64") => "arm64",
        _ => return Err(format!("{target}: packages are made for x86_64 and aarch64\n{USAGE}")),
    };
    let out = crate::root().join("target/dist-files");
    // Removes the output of an earlier run.
    if out.exists() {
        fs::remove_dir_all(&out).map_err(|error| format!("{}: {error}", out.display()))?;
    }
    let binary = build(&target)?;
    let size = fs::metadata(&binary).map_err(|error| error.to_string())?.len();
    if size > SIZE_MAX {
        return Err(format!("the binary has {size} bytes, over the limit of {SIZE_MAX}"));
    }
    let standalone = out.join(format!("vltava-{VERSION}-{target}"));
    copy(&binary, &standalone)?;
    println!("{} ({:.1} MB)", standalone.display(), size as f64 / 1e6);
    image(&out, &binary)?;
    let package = package(&out, &binary, arch)?;
    let runs_here = target.starts_with(std::env::consts::ARCH);
    if runs_here {
        smoke_test(&standalone)?;
    }
    match package {
        Some(package) => println!("{}", package.display()),
        None => println!("skipped the Debian package: dpkg-deb is not installed"),
    }
    Ok(())
}

fn build(target: &str) -> Result<PathBuf, String> {
    let arguments = ["build", "--profile", "dist", "--locked", "--package", "vltava", "--target", target];
    let status = crate::cargo().args(arguments).status();
    if !status.is_ok_and(|status| status.success()) {
        return Err(format!(
            "the binary does not build for {target}: it needs `rustup target add {target}` and a C compiler for musl (musl-tools)"
        ));
    }
    Ok(crate::root().join("target").join(target).join("dist/vltava"))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    let directory = path.parent().ok_or("the path has no parent directory")?;
    fs::create_dir_all(directory)
        .and_then(|()| fs::write(path, text))
        .map_err(|error| format!("{}: {error}", path.display()))
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let directory = to.parent().ok_or("the path has no parent directory")?;
    let copied = fs::create_dir_all(directory).and_then(|()| fs::copy(from, to));
    copied.map(drop).map_err(|error| format!("{}: {error}", to.display()))
}

fn packaging_file(name: &str) -> PathBuf {
    crate::root().join("packaging").join(name)
}

/// Writes the context for `docker build`.
fn image(out: &Path, binary: &Path) -> Result<(), String> {
    let directory = out.join("docker");
    copy(binary, &directory.join("vltava"))?;
    copy(&packaging_file("Dockerfile"), &directory.join("Dockerfile"))?;
    for name in ["configure", "cub", "install.sh", "kafka-server-start", "launch", "run", "zookeeper-server-start"] {
        copy(&packaging_file("image").join(name), &directory.join("image").join(name))?;
    }
    let data = directory.join("data");
    fs::create_dir_all(&data).map_err(|error| format!("{}: {error}", data.display()))?;
    println!("{}", directory.display());
    Ok(())
}

fn package(out: &Path, binary: &Path, arch: &str) -> Result<Option<PathBuf>, String> {
    if Command::new("dpkg-deb").arg("--version").stdout(Stdio::null()).status().is_err() {
        return Ok(None);
    }
    let tree = out.join("package");
    copy(binary, &tree.join("usr/bin/vltava"))?;
    copy(&packaging_file("vltava.service"), &tree.join("usr/lib/systemd/system/vltava.service"))?;
    copy(&packaging_file("server.properties"), &tree.join("etc/vltava/server.properties"))?;
    copy(&crate::root().join("LICENSE"), &tree.join("usr/share/doc/vltava/copyright"))?;
    for script in ["postinst", "prerm"] {
        copy(&packaging_file(script), &tree.join("DEBIAN").join(script))?;
    }
    // An upgrade keeps the administrator's changes.
    write(&tree.join("DEBIAN/conffiles"), "/etc/vltava/server.properties\n")?;
    let control = format!(
        "Package: vltava\nVersion: {VERSION}\nArchitecture: {arch}\nSection: net\nPriority: optional\n\
         Maintainer: The Vltava founders <founders@vltava.invalid>\nDepends: passwd\n\
         Description: event streaming broker that Kafka's clients use unchanged\n"
    );
    write(&tree.join("DEBIAN/control"), &control)?;
    set_modes(&tree)?;
    let package = out.join(format!("vltava_{VERSION}_{arch}.deb"));
    let built = Command::new("dpkg-deb").args(["--root-owner-group", "--build"]).args([&tree, &package]).output();
    let built = built.map_err(|error| format!("dpkg-deb: {error}"))?;
    if !built.status.success() {
        return Err(format!("dpkg-deb: {}", String::from_utf8_lossy(&built.stderr)));
    }
    fs::remove_dir_all(&tree).map_err(|error| format!("{}: {error}", tree.display()))?;
    Ok(Some(package))
}

/// Makes executables runnable and other files readable by all users, regardless of the umask.
fn set_modes(directory: &Path) -> Result<(), String> {
    use std::os::unix::fs::PermissionsExt;
    for entry in fs::read_dir(directory).map_err(|error| error.to_string())?.filter_map(Result::ok) {
        let path = entry.path();
        let is_executable = ["vltava", "postinst", "prerm"].iter().any(|name| path.ends_with(name)) && path.is_file();
        let mode = if path.is_dir() || is_executable { 0o755 } else { 0o644 };
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).map_err(|error| error.to_string())?;
        if path.is_dir() {
            set_modes(&path)?;
        }
    }
    Ok(())
}

/// Checks that the binary starts in an empty directory and reports that it is ready.
fn smoke_test(binary: &Path) -> Result<(), String> {
    let directory = std::env::temp_dir().join(format!("vltava-dist-{}", std::process::id()));
    let arguments = ["serve", "--listen", "127.0.0.1:0", "--set", "vltava.http.listen=none", "--data-dir"];
    let mut broker = Command::new(binary);
    broker.args(arguments).arg(&directory).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut broker = broker.spawn().map_err(|error| format!("{}: {error}", binary.display()))?;
    let mut line = String::new();
    let read = broker.stdout.take().map(|out| BufReader::new(out).read_line(&mut line));
    let _ = broker.kill();
    let _ = broker.wait();
    let _ = fs::remove_dir_all(&directory);
    match read {
        Some(Ok(_)) if line.starts_with("vltava is ready") => Ok(()),
        _ => Err(format!("{} does not start: {line}", binary.display())),
    }
}
