// SPDX-License-Identifier: GPL-2.0-only
//! The cursor of `mtop`, and the orders that its keys give to the process below it.

use std::time::Duration;

use mosix::migration::{Pending, Verdict};
use mosix::{Error, Place, Result, why};
use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;

use super::{HELP, Row, Top};
use crate::mosctl::explain::explanation;
use crate::screen::{self, Next, Screen};

/// Orders for a process, as the last line shows them.
const ORDERS: &str = "m move to a node  h home  b balance  Enter why  Esc deselect  q quit";

/// How many rows Page Up and Page Down go.
const PAGE: usize = 10;

/// The longest name of a node.
const LONGEST: usize = 64;

/// The processes, one of which may be picked and steered.
pub struct Steered<'a> {
    top: Top<'a>,
    /// The process below the cursor. It is kept by its number: rows change places at any moment.
    picked: Option<u32>,
    /// The node that is being typed after m.
    typed: Option<String>,
    /// A text that covers the table.
    cover: Option<String>,
    /// How the last order goes.
    notice: Option<String>,
    /// The last order, until it is carried out.
    pending: Option<(String, Pending<'a>)>,
}

impl<'a> Steered<'a> {
    /// Nothing is picked at first.
    pub fn new(top: Top<'a>) -> Self {
        Self { top, picked: None, typed: None, cover: None, notice: None, pending: None }
    }

    /// The row below the cursor, if the process is still shown.
    fn cursor(&self) -> Option<usize> {
        let picked = self.picked?;
        self.top.rows.iter().position(|row| row.process.pid == picked)
    }

    /// Move the cursor; the first step of all is to the first row.
    fn step(&mut self, to: impl FnOnce(usize) -> usize) {
        self.jump(self.cursor().map_or(0, to));
    }

    fn jump(&mut self, index: usize) {
        let index = index.min(self.top.rows.len().saturating_sub(1));
        self.picked = self.top.rows.get(index).map(|row| row.process.pid);
    }

    /// Do something with the process below the cursor, and show what is wrong with that.
    fn steer(&mut self, order: impl FnOnce(&mut Self, u32) -> Result<()>) {
        let Some(pid) = self.cursor().and(self.picked) else {
            self.notice = Some("select a process with the arrow keys first".into());
            return;
        };
        if let Err(error) = order(self, pid) {
            self.notice = Some(error.to_string());
        }
    }

    fn go(&mut self, pid: u32, target: Place) -> Result<()> {
        let system = self.top.system;
        let target = system.as_seen_here(target)?;
        system.require_reachable(target)?;
        match system.process(pid)?.request(target)? {
            Some(pending) => self.follow(pid, target, pending),
            None if target == Place::Home => {
                self.notice = Some(format!("process {pid} is at home"));
            }
            None => self.notice = Some(format!("process {pid} is already on {target}")),
        }
        Ok(())
    }

    fn balance(&mut self, pid: u32) -> Result<()> {
        match self.top.system.process(pid)?.balance()? {
            Verdict::Goes(target, pending) => self.follow(pid, target, pending),
            Verdict::Stays(word) => {
                let reason = why::meaning(&word).unwrap_or(&word);
                self.notice = Some(format!("process {pid} stays where it is: {reason}"));
            }
        }
        Ok(())
    }

    fn explain(&mut self, pid: u32) -> Result<()> {
        self.cover = Some(explanation(self.top.system, pid)?);
        Ok(())
    }

    /// Tell how an order goes until it is carried out.
    fn follow(&mut self, pid: u32, target: Place, pending: Pending<'a>) {
        self.pending = Some((format!("moving process {pid} to {target}"), pending));
        self.look();
    }

    /// Look how far the last order is.
    fn look(&mut self) {
        let Some((text, pending)) = &self.pending else { return };
        self.notice = Some(match pending.wait(Some(Duration::ZERO), |_| ()) {
            Err(Error::TimedOut { .. }) => {
                self.notice = Some(format!("{text} …"));
                return;
            }
            Ok(_) => format!("{text}: done"),
            Err(error) => error.to_string(),
        });
        self.pending = None;
    }

    /// Take a key while a node is being typed.
    fn type_node(&mut self, mut typed: String, key: KeyCode) {
        match key {
            KeyCode::Esc => return,
            KeyCode::Enter if typed.trim().is_empty() => return,
            KeyCode::Enter => {
                return self.steer(|it, pid| it.go(pid, it.top.system.place(&typed)?));
            }
            KeyCode::Char(letter) if typed.chars().count() < LONGEST => typed.push(letter),
            KeyCode::Backspace => {
                typed.pop();
            }
            _ => {}
        }
        self.typed = Some(typed);
    }

    /// The line below the table.
    fn foot(&self) -> String {
        let row = self.cursor().and_then(|index| self.top.rows.get(index));
        match (&self.typed, &self.notice, row) {
            (Some(typed), _, Some(Row { process, .. })) => {
                format!("move process {} ({}) to node: {typed}_", process.pid, process.comm)
            }
            (_, Some(notice), _) => notice.clone(),
            (.., Some(_)) => ORDERS.into(),
            (.., None) => HELP.into(),
        }
    }
}

impl Screen for Steered<'_> {
    fn refresh(&mut self) {
        self.top.refresh();
        self.look();
    }

    fn key(&mut self, key: KeyCode, width: u16) -> Next {
        if let Some(typed) = self.typed.take() {
            self.type_node(typed, key);
            return Next::Go;
        }
        if self.cover.take().is_some() {
            return Next::Go;
        }
        self.notice = None;
        match key {
            KeyCode::Up => self.step(|index| index.saturating_sub(1)),
            KeyCode::Down => self.step(|index| index + 1),
            KeyCode::PageUp => self.step(|index| index.saturating_sub(PAGE)),
            KeyCode::PageDown => self.step(|index| index + PAGE),
            KeyCode::Home => self.jump(0),
            KeyCode::End => self.jump(usize::MAX),
            KeyCode::Esc => self.picked = None,
            KeyCode::Enter => self.steer(Self::explain),
            KeyCode::Char('h') => self.steer(|it, pid| it.go(pid, Place::Home)),
            KeyCode::Char('b') => self.steer(Self::balance),
            KeyCode::Char('m') => self.steer(|it, _| {
                it.typed = Some(String::new());
                Ok(())
            }),
            _ => return self.top.key(key, width),
        }
        Next::Go
    }

    fn draw(&self, frame: &mut Frame) {
        self.top.draw_with(frame, self.cursor(), &self.foot());
        if let Some(cover) = &self.cover {
            screen::cover(frame, cover);
        }
    }
}
