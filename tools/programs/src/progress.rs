// SPDX-License-Identifier: GPL-2.0-only
//! Shows the progress and the warnings of a save or a restart on standard error.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use checkpoint::Observer;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::output::say;

/// The time before the bar appears. Shorter operations print nothing.
const DELAY: Duration = Duration::from_millis(500);
const TEMPLATE: &str = "{msg} [{wide_bar}] {bytes} of {total_bytes}, {eta} left";

/// A progress bar that only appears on a terminal, and is erased when it is dropped.
pub struct Progress {
    program: &'static str,
    activity: Option<&'static str>,
    begin: Instant,
    bar: Option<ProgressBar>,
}

impl Progress {
    /// Creates a bar that is labelled with `activity`.
    pub fn new(program: &'static str, activity: &'static str) -> Self {
        Self { activity: Some(activity), ..Self::notes_only(program) }
    }

    /// Creates an observer for a terminal on which the job itself writes.
    pub fn notes_only(program: &'static str) -> Self {
        Self { program, activity: None, begin: Instant::now(), bar: None }
    }
}

impl Observer for Progress {
    fn progress(&mut self, done: u64, total: u64) {
        let Some(activity) = self.activity.filter(|_| self.begin.elapsed() > DELAY) else { return };
        let bar = self.bar.get_or_insert_with(|| {
            let style = ProgressStyle::with_template(TEMPLATE);
            let style =
                style.unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("=> ");
            let bar = ProgressBar::new(total).with_style(style).with_message(activity);
            bar.with_finish(ProgressFinish::AndClear)
        });
        bar.set_length(total);
        bar.set_position(done);
    }

    fn running(&mut self, main: Option<u32>) {
        self.bar = None;
        if let Some(pid) = main.filter(|_| io::stderr().is_terminal()) {
            say(self.program, format_args!("the job continues as process {pid}"));
        }
    }

    fn note(&mut self, text: &str) {
        self.bar = None;
        say(self.program, text);
    }
}
