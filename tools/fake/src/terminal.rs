// SPDX-License-Identifier: GPL-2.0-only
//! Running a program on a fake tree and on a terminal, as its users see it.

use std::fs::File;
use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::pty::{OpenptyResult, Winsize, openpty};
use vt100::Parser;

use crate::Tree;

/// The size of the screen: rows and columns.
const SIZE: (NonZeroU16, NonZeroU16) =
    (NonZeroU16::new(24).unwrap(), NonZeroU16::new(100).unwrap());

/// A program that has a terminal for itself.
pub struct Terminal {
    keys: File,
    screen: Arc<Mutex<Parser>>,
    child: Child,
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Tree {
    /// Start a program on this tree and on a terminal of its own.
    pub fn start_on_terminal(&self, program: &str, args: &[&str]) -> Terminal {
        let size =
            Winsize { ws_row: SIZE.0.get(), ws_col: SIZE.1.get(), ws_xpixel: 0, ws_ypixel: 0 };
        let OpenptyResult { master, slave } = openpty(&size, None).expect("a terminal");
        let end = || Stdio::from(slave.try_clone().expect("a terminal"));
        // Programs ask /dev/tty for its size.
        let child = Command::new("setsid")
            .args(["--ctty", program])
            .args(args)
            .env("OPENMOSIX_ROOT", self.root())
            .env("TERM", "xterm")
            .env_remove("NO_COLOR")
            .env_remove("COLUMNS")
            .stdin(end())
            .stdout(end())
            .stderr(end())
            .spawn()
            .expect(program);
        let mut output = File::from(master);
        let keys = output.try_clone().expect("a terminal");
        let screen = Arc::new(Mutex::new(Parser::new(SIZE.0, SIZE.1, 0)));
        let drawn = screen.clone();
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            // It ends with an error when the program has ended.
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                let mut screen = drawn.lock().unwrap_or_else(PoisonError::into_inner);
                screen.process(&bytes[..count]);
            }
        });
        Terminal { keys, screen, child }
    }
}

impl Terminal {
    /// Type something.
    pub fn keys(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("a terminal");
    }

    /// The text on the screen.
    pub fn text(&self) -> String {
        let screen = self.screen.lock().unwrap_or_else(PoisonError::into_inner);
        screen.screen().contents()
    }

    /// Wait until a text is on the screen, and return all that is there.
    pub fn see(&self, expected: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let text = self.text();
            if text.contains(expected) {
                return text;
            }
            assert!(Instant::now() < deadline, "not seen: {expected:?}; the screen is\n{text}");
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Wait until the program ends; its exit status.
    pub fn end(&mut self) -> i32 {
        self.child.wait().expect("a child").code().expect("an exit status")
    }
}
