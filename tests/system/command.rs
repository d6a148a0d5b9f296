//! Runs the `ringway` program and captures its output.

use crate::support::router::{free_port, program, Router};
use std::process::Command;

#[derive(Debug)]
pub struct Output {
    pub success: bool,
    pub stdout: String,
    pub stderr: String,
}

pub fn run(command: &mut Command) -> Output {
    let output = command.output().expect("the program starts");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    Output { success: output.status.success(), stdout: text(output.stdout), stderr: text(output.stderr) }
}

/// Runs a tool against `router`. `line` is split at spaces.
pub fn tool(router: &Router, line: &str) -> Output {
    run(Command::new(program()).args(line.split_whitespace()).args(["-b", &router.address()]))
}

/// Runs `ringway` in a directory that holds only `file`, and asserts that it creates nothing there.
pub fn with_file(file: &str, contents: impl AsRef<[u8]>, line: &str) -> Output {
    let directory = std::env::temp_dir().join(format!("ringway-file-{}-{}", std::process::id(), free_port()));
    std::fs::create_dir(&directory).unwrap();
    std::fs::write(directory.join(file), contents).unwrap();
    let output = run(Command::new(program()).args(line.split_whitespace()).current_dir(&directory));
    std::fs::remove_file(directory.join(file)).unwrap();
    std::fs::remove_dir(directory).expect("an empty directory");
    output
}
