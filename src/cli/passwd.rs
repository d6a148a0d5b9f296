//! `ringway passwd`: maintains the users file that `saslUsersFile` names.

use super::failure::Failure;
use crate::control::entropy;
use crate::security::{Users, ITERATIONS};
use clap::Args;
use crossterm::event::{self, Event, KeyCode, KeyModifiers};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, ErrorKind, IsTerminal, Read, Write};
use std::num::NonZeroU32;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{fchown, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const PASSWORD_BYTES_MAX: usize = 1024;

/// Add, change, delete or list the users in a users file
///
/// Prompts for the password, or reads one line from standard input if that is not a terminal. Send the router SIGHUP
/// to apply the change.
#[derive(Args, Debug)]
pub struct PasswdArguments {
    /// The users file (the router's saslUsersFile); created if it does not exist
    file: PathBuf,
    /// The user to add, change or delete
    #[arg(required_unless_present = "list")]
    user: Option<String>,
    /// Delete the user
    #[arg(short, long)]
    delete: bool,
    /// Print the user names
    #[arg(short, long, conflicts_with_all = ["user", "delete"])]
    list: bool,
    /// PBKDF2 iterations; more make both guessing and logging in slower
    #[arg(long, value_name = "N", default_value = "10000", value_parser = iterations)]
    iterations: NonZeroU32,
}

fn iterations(text: &str) -> Result<NonZeroU32, String> {
    let count = text.parse().ok().filter(|count: &NonZeroU32| ITERATIONS.contains(&count.get()));
    count.ok_or_else(|| format!("expected a number from {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}

pub fn run(arguments: &PasswdArguments) -> Result<String, Failure> {
    let result = match &arguments.user {
        Some(user) => edit(arguments, user).map(|()| String::new()),
        None => read(&arguments.file).map(|users| users.names().flat_map(|name| [name, "\n"]).collect()),
    };
    result.map_err(|error| Failure::new(format!("{}: {error}", arguments.file.display())))
}

fn read(path: &Path) -> io::Result<Users> {
    Users::parse(&fs::read(path)?).map_err(io::Error::other)
}

fn edit(arguments: &PasswdArguments, user: &str) -> io::Result<()> {
    let password = (!arguments.delete).then(read_password).transpose()?;
    // Follow a symbolic link instead of replacing it.
    let path = fs::canonicalize(&arguments.file).or_else(|_| std::path::absolute(&arguments.file))?;
    // Concurrent runs lock the directory, because the file itself is replaced.
    let directory = File::open(path.parent().unwrap_or(&path))?;
    // SAFETY: the descriptor stays open until this function returns, which also releases the lock.
    if unsafe { libc::flock(directory.as_raw_fd(), libc::LOCK_EX) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let mut users = match fs::metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Users::new(entropy()?),
        Ok(metadata) if !metadata.is_file() => return Err(io::Error::other("not a regular file")),
        Ok(metadata) if metadata.len() == 0 => Users::new(entropy()?),
        _ => read(&path)?,
    };
    match password {
        Some(password) => users.set(user, &password, entropy()?, arguments.iterations).map_err(io::Error::other)?,
        None if users.remove(user) => {}
        None => return Err(io::Error::other(format!("there is no user {user:?}"))),
    }
    replace(&path, &(serde_json::to_string_pretty(&users)? + "\n"))?;
    directory.sync_all()
}

/// Replaces a file atomically and keeps its owner and mode. Only its owner can read a new file.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let mut write = || {
        if let Ok(previous) = fs::metadata(path) {
            fchown(&file, Some(previous.uid()), Some(previous.gid()))?;
            file.set_permissions(previous.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn read_password() -> io::Result<Zeroizing<String>> {
    let mut password = Zeroizing::new(String::new());
    if io::stdin().is_terminal() {
        password = prompt("Password: ")?;
        if password != prompt("Repeat the password: ")? {
            return Err(io::Error::other("the passwords differ"));
        }
    } else {
        io::stdin().lock().take(2 * PASSWORD_BYTES_MAX as u64).read_line(&mut password)?;
        let length = password.trim_end_matches(['\r', '\n']).len();
        password.truncate(length);
    }
    match password.len() > PASSWORD_BYTES_MAX {
        true => Err(io::Error::other(format!("the password is longer than {PASSWORD_BYTES_MAX} bytes"))),
        false => Ok(password),
    }
}

/// Reads a line from the terminal without echo.
fn prompt(label: &str) -> io::Result<Zeroizing<String>> {
    crossterm::terminal::enable_raw_mode()?;
    eprint!("{label}");
    let line = read_keys();
    crossterm::terminal::disable_raw_mode()?;
    eprintln!();
    line
}

fn read_keys() -> io::Result<Zeroizing<String>> {
    let mut line = Zeroizing::new(String::new());
    loop {
        let Event::Key(key) = event::read()? else { continue };
        match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
            (KeyCode::Enter, _) | (KeyCode::Char('j'), true) => return Ok(line),
            (KeyCode::Char('c' | 'd'), true) => return Err(io::Error::other("cancelled")),
            (KeyCode::Char('u'), true) => line.clear(),
            (KeyCode::Backspace, _) | (KeyCode::Char('h'), true) => drop(line.pop()),
            (KeyCode::Char(character), false) => line.push(character),
            _ => {}
        }
    }
}
