// SPDX-License-Identifier: GPL-2.0-only
//! The process tree of a real batch, as `traces/record` writes it.

use std::fmt;
use std::str::FromStr;

use pure::balance::programs::IoCounts;

/// The largest value of a column, which keeps all sums and products in range.
const MAX_VALUE: u64 = 1 << 40;

/// One process of a trace.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// Index into [`Trace::programs`].
    pub(crate) program: usize,
    /// The process has called `execve()`.
    pub(crate) executes: bool,
    pub(crate) cpu_us: u64,
    /// Bytes of anonymous memory, and of mapped files.
    pub(crate) memory: u64,
    pub(crate) mapped: u64,
    /// All reads are taken for reads of files.
    pub(crate) io: IoCounts,
    /// Indices into [`Trace::records`].
    pub(crate) children: Vec<usize>,
}

/// A recorded batch: a driver such as `make`, whose children are independent jobs.
#[derive(Clone, Debug)]
pub struct Trace {
    /// The command names, and whether a process has executed the program or only inherited it.
    pub(crate) programs: Vec<(String, bool)>,
    /// The driver comes first.
    pub(crate) records: Vec<Record>,
}

/// The reason for which a text is not a trace.
#[derive(Debug, PartialEq, Eq)]
pub struct TraceError {
    line: usize,
    problem: &'static str,
}

impl fmt::Display for TraceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.problem)
    }
}

impl std::error::Error for TraceError {}

impl Trace {
    /// Returns the first process of each job.
    pub(crate) fn jobs(&self) -> &[usize] {
        &self.records[0].children
    }

    /// Parses a line into a depth and a process.
    fn parse(&mut self, line: &str) -> Option<(usize, Record)> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let ([depth, name @ ..], numbers) = words.split_last_chunk::<8>()? else {
            return None;
        };
        let numbers = numbers.map(|word| word.parse::<u64>().ok().filter(|it| *it <= MAX_VALUE));
        let [executes, cpu_us, memory, mapped, reads, read_bytes, writes, written_bytes] = numbers;
        let key = (name.join(" "), executes.filter(|it| *it <= 1 && !name.is_empty())? == 1);
        let program = self.programs.iter().position(|it| *it == key).unwrap_or_else(|| {
            self.programs.push(key.clone());
            self.programs.len() - 1
        });
        let record = Record {
            program,
            executes: key.1,
            cpu_us: cpu_us?.max(1),
            memory: memory? << 10,
            mapped: mapped? << 10,
            io: IoCounts {
                calls: [reads?, writes?],
                bytes: [read_bytes?, written_bytes?],
                ..IoCounts::default()
            },
            children: vec![],
        };
        Some((depth.parse().ok()?, record))
    }
}

impl FromStr for Trace {
    type Err = TraceError;

    fn from_str(text: &str) -> Result<Self, TraceError> {
        let mut trace = Self { programs: vec![], records: vec![] };
        let mut ancestors: Vec<usize> = vec![];
        let lines = (1..).zip(text.lines());
        for (line, text) in lines.filter(|(_, it)| !it.trim().is_empty() && !it.starts_with('#')) {
            let error = |problem| TraceError { line, problem };
            let (depth, record) =
                trace.parse(text).ok_or(error("expected a depth, a name and eight numbers"))?;
            if depth > ancestors.len() || (depth == 0) != ancestors.is_empty() {
                return Err(error("the process has no parent at the previous depth"));
            }
            ancestors.truncate(depth);
            let index = trace.records.len();
            if let Some(&parent) = ancestors.last() {
                trace.records[parent].children.push(index);
            }
            ancestors.push(index);
            trace.records.push(record);
        }
        if trace.records.len() < 2 {
            return Err(TraceError { line: text.lines().count(), problem: "the trace has no job" });
        }
        Ok(trace)
    }
}
