//! A temporary certificate authority, made with the `openssl` program.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// The extension of a certificate that is valid for this machine.
pub const LOCALHOST: &str = "subjectAltName=DNS:localhost,IP:127.0.0.1";

/// A directory in which each identity is a pair `NAME.pem` and `NAME.key`.
pub struct Pki {
    directory: PathBuf,
}

impl Pki {
    /// Creates `ca`, and issues `server` for localhost and `client` with the subject `CN=client,O=Example`.
    pub fn new() -> Pki {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("ringway-pki-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let pki = Pki { directory: std::env::temp_dir().join(name) };
        std::fs::create_dir_all(&pki.directory).unwrap();
        pki.self_signed("ca", "/CN=ca");
        pki.issue("server", "ca", "/CN=server", LOCALHOST, 30);
        pki.issue("client", "ca", "/O=Example/CN=client", "extendedKeyUsage=clientAuth", 30);
        pki
    }

    pub fn path(&self, file: &str) -> String {
        self.directory.join(file).display().to_string()
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).unwrap()
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(self.path(file), text).unwrap();
    }

    /// Returns a command that runs in the directory. `arguments` are separated by spaces.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(&self.directory);
        command
    }

    pub fn openssl(&self, arguments: &str) -> String {
        let output = self.command("openssl", arguments).output().expect("openssl is installed");
        assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn ensure_key(&self, name: &str) {
        if !self.directory.join(format!("{name}.key")).exists() {
            self.openssl(&format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {name}.key"));
        }
    }

    /// Creates a CA.
    pub fn self_signed(&self, name: &str, subject: &str) {
        self.ensure_key(name);
        self.openssl(&format!("req -x509 -key {name}.key -subj {subject} -days 365 -out {name}.pem"));
    }

    /// Issues a certificate for `NAME.key`, which is created if it is missing. With 0 `days` it expires at once.
    pub fn issue(&self, name: &str, issuer: &str, subject: &str, extensions: &str, days: u32) {
        self.ensure_key(name);
        self.write("extensions", extensions);
        self.openssl(&format!("req -new -utf8 -key {name}.key -subj {subject} -out request"));
        self.openssl(&format!(
            "x509 -req -in request -CA {issuer}.pem -CAkey {issuer}.key -extfile extensions -days {days} -out {name}.pem"
        ));
        if days == 0 {
            // It is valid until the end of the current second.
            std::thread::sleep(std::time::Duration::from_millis(1100));
        }
    }

    /// Returns an `sslProfile` section that is named after an identity and trusts `ca`.
    pub fn profile(&self, name: &str, attributes: &str) -> String {
        let (ca, own) = (self.path("ca.pem"), self.path(name));
        format!(
            "sslProfile {{\nname: {name}\ncaCertFile: {ca}\ncertFile: {own}.pem\nprivateKeyFile: {own}.key\n{attributes}\n}}\n"
        )
    }
}

impl Drop for Pki {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
