//! Gives each member a network namespace, a disk and a clock of its own.
//!
//! The run itself has a private network and mount namespace, which is the router between the members, and in
//! which the clients run. So nothing changes on the host, runs cannot collide, and the kernel removes all
//! interfaces, mounts and files however the run ends.
//!
//! Packets are dropped in the router. A rule on the sender's side would return an error to the sender.

use std::fs;
use std::io::{self, Read};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use quorate_harness::cluster::Host;
use quorate_harness::process;

/// The environment variable by which the isolated process knows the network namespace that it has left.
const OUTER_NAMESPACE: &str = "QUORATE_CHAOS_OUTER_NAMESPACE";

/// Proof that this process has private namespaces.
#[derive(Debug)]
pub struct Isolation(());

/// Executes this program again, with the same arguments, in private namespaces. There, this call returns.
///
/// Temporary files go into a private `/dev/shm`, where libfaketime also keeps a file for each process.
pub fn isolate() -> io::Result<Isolation> {
    let namespace = fs::read_link("/proc/self/ns/net")?;
    if std::env::var_os(OUTER_NAMESPACE).is_some_and(|outer| outer != namespace) {
        return Ok(Isolation(()));
    }
    let unshare = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "sh", "-ec", script]);
        command
    };
    if !unshare("true").status()?.success() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Err(unshare(r#"mount -t tmpfs chaos /dev/shm; ip link set lo up; exec "$0" "$@""#)
        .arg(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env(OUTER_NAMESPACE, namespace)
        .env("TMPDIR", "/dev/shm")
        .exec())
}

pub struct Machine {
    address: Ipv4Addr,
    /// Holds the files `net`, `image` and `clock`, and the mount point `disk`.
    folder: PathBuf,
    /// The selectors of the rules that drop packets.
    rules: Vec<String>,
    freezer: Option<Freezer>,
}

impl Machine {
    pub fn create(_: &Isolation, home: &Path, at: usize) -> Machine {
        let address = Ipv4Addr::new(10, 0, at as u8, 2);
        let folder = home.join(format!("machine{at}"));
        let machine = Machine { address, folder, rules: Vec::new(), freezer: None };
        fs::create_dir_all(machine.disk()).expect("a directory");
        machine.shell(&format!(
            "touch net
             unshare --net=net true
             ip link add name m{at} type veth peer name eth0 netns ./net
             ip address add 10.0.{at}.1/24 dev m{at}
             ip link set dev m{at} up
             echo 1 >/proc/sys/net/ipv4/ip_forward
             nsenter --net=net ip link set lo up
             nsenter --net=net ip address add {address}/24 dev eth0
             nsenter --net=net ip link set eth0 up
             nsenter --net=net ip route add default via 10.0.{at}.1
             truncate --size 2G image
             mkfs.ext4 -q -m 0 image
             mount -o loop image disk"
        ));
        machine.set_clock(0);
        machine
    }

    /// Returns how a member runs here. It is killed when the thread that started it ends.
    pub fn host(&self, has_own_clock: bool) -> Host {
        let folder = self.folder.display();
        let mut launcher = vec!["nsenter".into(), format!("--net={folder}/net")];
        launcher.extend(["setpriv", "--pdeathsig=KILL"].map(String::from));
        if has_own_clock {
            let library = quorate_harness::libfaketime().expect("a wrong clock needs libfaketime");
            launcher.extend(["env", "DONT_FAKE_MONOTONIC=1", "FAKETIME_CACHE_DURATION=1"].map(String::from));
            launcher.push(format!("LD_PRELOAD={library}"));
            launcher.push(format!("FAKETIME_TIMESTAMP_FILE={folder}/clock"));
        }
        Host { address: self.address, launcher }
    }

    pub fn disk(&self) -> PathBuf {
        self.folder.join("disk")
    }

    /// Drops the packets that another machine sends to this one, or only those for one port.
    pub fn drop_from(&mut self, source: Ipv4Addr, port: Option<u16>) {
        let port = port.map(|port| format!("ipproto tcp dport {port}")).unwrap_or_default();
        self.add_rule(format!("from {source} to {} {port}", self.address));
    }

    /// Drops all packets, also those of clients.
    pub fn unplug(&mut self) {
        // A token bucket that is smaller than any packet lets none out. Without the permanent entry, the
        // router would miss the answers to ARP, and report the machine as unreachable.
        let at = self.address.octets()[2];
        self.shell(&format!(
            "ip neighbour change {} dev m{at} nud permanent
             nsenter --net=net tc qdisc add dev eth0 root tbf rate 8bit burst 1 limit 1",
            self.address
        ));
    }

    pub fn plug_in(&mut self) {
        self.shell("nsenter --net=net tc qdisc del dev eth0 root");
    }

    fn add_rule(&mut self, selector: String) {
        self.shell(&format!("ip rule add {selector} blackhole"));
        self.rules.push(selector);
    }

    /// Undoes [`Machine::drop_from`].
    pub fn reconnect(&mut self) {
        for selector in std::mem::take(&mut self.rules) {
            self.shell(&format!("ip rule del {selector} blackhole"));
        }
    }

    /// Blocks every write until [`Machine::thaw`].
    pub fn freeze(&mut self) {
        self.freezer = Some(Freezer::start(&self.folder, "read"));
    }

    /// Lets writes through only for a moment every 300 ms, until [`Machine::thaw`].
    pub fn slow_down(&mut self) {
        // The exit code of `read` is above 128 after a timeout, and 1 at the end of the input.
        let pulses = "while read -t 0.3; (($? > 128)); do fsfreeze -u disk; fsfreeze -f disk; done";
        self.freezer = Some(Freezer::start(&self.folder, pulses));
    }

    pub fn thaw(&mut self) {
        self.freezer = None;
    }

    /// Aborts the journal, as ext4 does after an I/O error. Writes and syncs fail until [`Machine::remount`].
    pub fn break_disk(&mut self) {
        self.shell("mount -o remount,abort disk");
    }

    /// Mounts the disk anew. Its member must have ended.
    pub fn remount(&mut self) {
        self.shell("umount disk; mount -o loop image disk");
    }

    /// Sets the offset of the wall clock, which jumps within two seconds.
    pub fn set_clock(&self, offset_minutes: i32) {
        self.shell(&format!("echo {offset_minutes:+}m >clock.new; mv clock.new clock"));
    }

    fn shell(&self, script: &str) {
        let output = process::output(Command::new("sh").args(["-ec", script]).current_dir(&self.folder));
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// A process that keeps a file system frozen until its standard input ends.
///
/// A member that writes to a frozen file system cannot be killed. Unlike a destructor, this process also
/// thaws it after the run has been killed. It has its own process group, so signals to the run miss it.
struct Freezer(Child);

impl Freezer {
    fn start(folder: &Path, wait: &str) -> Freezer {
        let script = format!("trap 'fsfreeze -u disk' EXIT; fsfreeze -f disk || exit; echo; {wait}");
        let mut command = Command::new("bash");
        command.args(["-c", &script]).current_dir(folder).process_group(0);
        let mut freezer =
            Freezer(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash"));
        freezer.0.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("the disk is frozen");
        freezer
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        // Waiting closes its standard input first.
        let _ = self.0.wait();
    }
}
