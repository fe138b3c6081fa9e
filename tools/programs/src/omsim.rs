// SPDX-License-Identifier: GPL-2.0-only
//! `omsim`: simulate clusters of any size with the kernel's own decisions.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Parser, ValueEnum};
use mosix::{Error, Result, System};
use omsim::{
    Churn, Flow, Hardware, Links, ReplayReport, ReplaySetup, Report, Setup, Strategy, Times, Trace,
    Turnover, Workload, draw, draw_curves, replay, run,
};

use crate::cli::Program;
use crate::output::{Format, Table, bytes};

/// Simulate load balancing in a cluster
///
/// The simulated nodes run the kernel's own gossip and balancing code; time, network, CPUs and
/// memory are simulated. Every strategy receives the same jobs. Results are compared with
/// theoretical lower bounds: for the makespan, all CPUs busy until the end; for the response time,
/// shortest remaining work first on a single CPU with the combined speed of all CPUs.
///
/// With --trace, each home node instead runs a recorded batch at native speed, and the result is
/// compared with the same batch without balancing.
///
/// Runs with the same seed produce the same result.
#[derive(Parser, Debug)]
#[command(name = "omsim", version)]
pub struct Omsim {
    /// Number of nodes; a list such as 10,100,1000 simulates each size
    #[arg(short, long, default_value = "10", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(2..))]
    nodes: Vec<u16>,

    /// Number of jobs [default: four per node]
    #[arg(short = 'J', long)]
    jobs: Option<usize>,

    /// Number of nodes on which jobs start [default: one tenth of the nodes]
    #[arg(short = 'H', long, value_parser = clap::value_parser!(u16).range(1..))]
    homes: Option<u16>,

    /// Number of CPUs per node
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    cpus: u16,

    /// Mean CPU time of a job, in seconds
    #[arg(short = 't', long, value_name = "SECONDS", default_value_t = 30.0, value_parser = positive)]
    work: f64,

    /// Type of workload
    #[arg(short, long, default_value = "equal")]
    workload: Jobs,

    /// Placement strategy; can be repeated [default: all]
    #[arg(short, long = "strategy", value_name = "STRATEGY")]
    strategies: Vec<How>,

    /// Number of nodes that crash after 20 seconds
    #[arg(long, value_name = "NODES", default_value_t = 0)]
    crash: u16,

    /// Number of nodes that join per minute
    #[arg(long, value_name = "NODES", default_value_t = 0.0, value_parser = rate)]
    join_rate: f64,

    /// Number of nodes that drain and leave per minute
    #[arg(long, value_name = "NODES", default_value_t = 0.0, value_parser = rate)]
    leave_rate: f64,

    /// Number of nodes that crash per minute
    #[arg(long, value_name = "NODES", default_value_t = 0.0, value_parser = rate)]
    crash_rate: f64,

    /// Percentage of messages that are lost
    #[arg(long, value_name = "PERCENT", default_value_t = 0.0, value_parser = percent)]
    loss: f64,

    /// Seconds of gossip before the first job starts
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    warm_up: u64,

    /// Stop after SECONDS of simulated time, even if jobs remain
    #[arg(short, long, value_name = "SECONDS", default_value_t = 3600)]
    limit: u64,

    /// Link bandwidth of each node, in megabytes per second
    #[arg(short, long, value_name = "MB", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,

    /// Maximum number of other nodes that each node tracks
    #[arg(short, long, value_name = "NODES", default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..))]
    known: u16,

    /// Seed of the random number generator
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Write a chart of each result to DIR/STRATEGY.svg; with several cluster sizes, write
    /// makespan.svg, age.svg and bytes.svg to DIR
    #[arg(short, long, value_name = "DIR")]
    plot: Option<PathBuf>,

    /// Replay the batch that FILE records, in place of a synthetic workload
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "jobs", "work", "workload", "strategies", "crash", "join_rate", "leave_rate", "crash_rate",
        "loss", "warm_up", "limit", "known", "plot",
    ])]
    trace: Option<PathBuf>,

    /// Number of jobs that each home node runs at a time [default: its share of twice the CPUs]
    #[arg(short = 'P', long, value_name = "JOBS", requires = "trace", value_parser = clap::value_parser!(u16).range(1..))]
    parallel: Option<u16>,

    /// Number of times that the batch contains the jobs of the trace
    #[arg(long, value_name = "TIMES", default_value_t = 1, requires = "trace", value_parser = clap::value_parser!(u16).range(1..))]
    repeat: u16,

    /// Round-trip time of a replay, in microseconds; a list simulates each
    #[arg(long, value_name = "MICROSECONDS", default_value = "200", value_delimiter = ',', requires = "trace", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    round_trip: Vec<u64>,

    /// CPUs and relative speed of the first nodes of a replay, such as 4,128x0.8; other nodes have
    /// --cpus and speed 1
    #[arg(long, value_name = "CPUS[xSPEED]", value_delimiter = ',', requires = "trace", value_parser = hardware)]
    hardware: Vec<Hardware>,

    #[command(flatten)]
    format: Format,
}

/// [`Workload`], on the command line.
#[derive(ValueEnum, Clone, Copy, Debug)]
enum Jobs {
    /// Identical jobs that start together
    Equal,
    /// Many short and a few very long jobs that start together
    Mixed,
    /// Many short and a few very long jobs that arrive over time
    Arrivals,
    /// Identical jobs on nodes of speed 1, 0.5 and 2
    Speeds,
    /// Identical jobs, every fourth of which grows to 60% of a node's memory
    Memory,
}

/// [`Strategy`], on the command line.
#[derive(ValueEnum, Clone, Copy, Debug)]
enum How {
    /// Nodes gossip and migrate processes
    Openmosix,
    /// Jobs run where they start
    None,
    /// Each job starts on the next node
    RoundRobin,
    /// Each job starts on a random node
    Random,
    /// Each job starts on the currently fastest node, chosen with perfect information
    Greedy,
}

fn positive(text: &str) -> std::result::Result<f64, String> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() && *number > 0.0);
    number.ok_or_else(|| format!("'{text}' is not a number of seconds"))
}

fn rate(text: &str) -> std::result::Result<f64, String> {
    let number = text.parse().ok().filter(|number: &f64| (0.0..=60_000.0).contains(number));
    number.ok_or_else(|| format!("'{text}' is not a valid number of nodes per minute"))
}

fn percent(text: &str) -> std::result::Result<f64, String> {
    let number = text.parse().ok().filter(|number: &f64| (0.0..=100.0).contains(number));
    number.ok_or_else(|| format!("'{text}' is not a number from 0 to 100"))
}

fn hardware(text: &str) -> std::result::Result<Hardware, String> {
    let (cpus, speed) = text.split_once('x').unwrap_or((text, "1"));
    let cpus = cpus.parse().ok().filter(|cpus| *cpus > 0);
    let speed = speed.parse().ok().filter(|speed| (0.01..=100.0).contains(speed));
    let hardware = cpus.zip(speed).map(|(cpus, speed)| Hardware { cpus, speed });
    hardware.ok_or_else(|| format!("'{text}' is not a number of CPUs and a speed from 0.01 to 100"))
}

impl Program for Omsim {
    fn run(self, _system: &System) -> Result<()> {
        if let Some(file) = &self.trace {
            return self.replay(file);
        }
        let strategies = match &self.strategies[..] {
            [] => Strategy::ALL.to_vec(),
            some => some.iter().map(|how| how.strategy()).collect(),
        };
        let strategies = &strategies;
        let clusters =
            self.nodes.iter().flat_map(|nodes| strategies.iter().map(|it| (*nodes, *it)));
        let reports: Vec<Report> =
            clusters.map(|(nodes, strategy)| run(&self.setup(nodes, strategy))).collect();
        let several = self.nodes.len() > 1;
        if several {
            for (name, svg) in draw_curves(&reports) {
                self.plot(name, &svg)?;
            }
        } else {
            for report in &reports {
                self.plot(&format!("{}.svg", report.setup.strategy.name()), &draw(report))?;
            }
        }
        let table = if several { lines } else { columns };
        self.format.print("simulations", &reports, || table(&reports))
    }
}

impl Omsim {
    fn homes(&self, nodes: usize) -> usize {
        self.homes.map_or(nodes / 10, usize::from).clamp(1, nodes)
    }

    fn replay(&self, file: &Path) -> Result<()> {
        let trace: Trace = fs::read_to_string(file)
            .and_then(|text| text.parse().map_err(io::Error::other))
            .map_err(|error| Error::io(file, error))?;
        let mut reports = vec![];
        for &count in &self.nodes {
            let others = std::iter::repeat(Hardware { cpus: self.cpus, speed: 1.0 });
            let nodes: Vec<_> =
                self.hardware.iter().copied().chain(others).take(count.into()).collect();
            let cpus: usize = nodes.iter().map(|it| usize::from(it.cpus)).sum();
            let homes = self.homes(nodes.len());
            for &round_trip_us in &self.round_trip {
                let setup = ReplaySetup {
                    nodes: nodes.clone(),
                    homes,
                    parallel: self.parallel.map_or(2 * cpus / homes, usize::from),
                    repeat: self.repeat.into(),
                    round_trip_us,
                    rate: self.rate * 1_000_000,
                    seed: self.seed,
                };
                reports.push(replay(&trace, &setup));
            }
        }
        self.format.print("replays", &reports, || replays(&reports))
    }

    fn setup(&self, nodes: u16, strategy: Strategy) -> Setup {
        let nodes = usize::from(nodes);
        Setup {
            nodes,
            jobs: self.jobs.unwrap_or(4 * nodes),
            homes: self.homes(nodes),
            cpus: self.cpus,
            work: self.work,
            workload: match self.workload {
                Jobs::Equal => Workload::Equal,
                Jobs::Mixed => Workload::Mixed,
                Jobs::Arrivals => Workload::Arrivals,
                Jobs::Speeds => Workload::Speeds,
                Jobs::Memory => Workload::Memory,
            },
            strategy,
            crash: usize::from(self.crash).min(nodes - 1),
            churn: Churn {
                joins: self.join_rate,
                leaves: self.leave_rate,
                crashes: self.crash_rate,
            },
            loss: self.loss,
            warm_up: self.warm_up,
            limit: self.limit,
            rate: self.rate * 1_000_000,
            known: self.known.into(),
            seed: self.seed,
        }
    }

    /// Writes a picture, if pictures are wanted.
    fn plot(&self, name: &str, svg: &str) -> Result<()> {
        let Some(folder) = &self.plot else {
            return Ok(());
        };
        let file = folder.join(name);
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&file, svg));
        written.map_err(|error| Error::io(&file, error))
    }
}

impl How {
    fn strategy(self) -> Strategy {
        match self {
            Self::Openmosix => Strategy::Openmosix,
            Self::None => Strategy::None,
            Self::RoundRobin => Strategy::RoundRobin,
            Self::Random => Strategy::Random,
            Self::Greedy => Strategy::Greedy,
        }
    }
}

/// Returns a line for each replay.
fn replays(reports: &[ReplayReport]) -> Table {
    let mut table = Table::new(&[
        ">NODES",
        ">ROUND-TRIP",
        ">ALONE",
        ">SIMULATED",
        ">SPEED-UP",
        ">PLACED",
        ">MOVED",
        ">REFUSED",
    ]);
    for it in reports {
        table.row([
            it.setup.nodes.len().to_string(),
            format!("{} us", it.setup.round_trip_us),
            format!("{:.1} s", it.makespan_alone),
            format!("{:.1} s", it.makespan),
            format!("{:.2}", it.speedup()),
            it.placed.to_string(),
            it.moved.to_string(),
            it.refused.to_string(),
        ]);
    }
    table
}

/// A line for each simulation.
fn lines(reports: &[Report]) -> Table {
    let mut table = Table::new(&[
        ">NODES",
        "STRATEGY",
        ">RATIO",
        ">SLOW-DOWN",
        ">MOVES",
        ">SENT",
        ">MOST",
        ">FRESH",
        ">AGE",
        ">90%",
        ">99%",
        ">ALARMS",
        ">LINKS",
        ">TIMERS",
    ]);
    for it in reports {
        let all =
            |value: String| if it.left == 0 && it.ended > 0 { value } else { "-".to_string() };
        table.row([
            it.setup.nodes.to_string(),
            it.setup.strategy.name().to_string(),
            all(format!("{:.2}", it.makespan / it.makespan_bound)),
            all(format!("{:.2}", it.slowdown)),
            format!("{:.2}", it.moves),
            format!("{}/s", bytes(it.bytes as u64)),
            format!("{}/s", bytes(it.most_bytes as u64)),
            format!("{:.1}", it.ages.fresh),
            format!("{:.2}", it.ages.mean),
            format!("{:.2}", it.ages.p90),
            format!("{:.2}", it.ages.p99),
            it.false_alarms.to_string(),
            format!("{}/s", bytes(it.links.sent.bytes as u64)),
            format!("{:.0}/s", it.links.timers),
        ]);
    }
    table
}

/// A line for each number, a column for each strategy.
fn columns(reports: &[Report]) -> Table {
    let legend = std::iter::once("").chain(reports.iter().map(|it| match it.setup.strategy {
        Strategy::Openmosix => ">OPENMOSIX",
        Strategy::None => ">NONE",
        Strategy::RoundRobin => ">ROUND-ROBIN",
        Strategy::Random => ">RANDOM",
        Strategy::Greedy => ">GREEDY",
    }));
    let mut table = Table::new(&legend.collect::<Vec<_>>());
    let mut row = |name: &str, cell: &dyn Fn(&Report) -> String| {
        table.row(std::iter::once(name.to_string()).chain(reports.iter().map(cell)));
    };
    let some = |value: Option<f64>| value.map_or("-".to_string(), |value| format!("{value:.1}"));
    row("jobs ended", &|it| it.ended.to_string());
    row("jobs left", &|it| it.left.to_string());
    row("jobs lost", &|it| it.lost.to_string());
    let all = |it: &Report, value: String| {
        if it.left == 0 && it.ended > 0 { value } else { "-".to_string() }
    };
    row("makespan, s", &|it| all(it, format!("{:.1}", it.makespan)));
    row("  at least", &|it| format!("{:.1}", it.makespan_bound));
    row("  ratio", &|it| all(it, format!("{:.2}", it.makespan / it.makespan_bound)));
    row("mean response, s", &|it| all(it, format!("{:.1}", it.response)));
    row("  at least", &|it| format!("{:.1}", it.response_bound));
    row("mean slow-down", &|it| all(it, format!("{:.2}", it.slowdown)));
    row("worst slow-down", &|it| format!("{:.1}", it.worst_slowdown));
    row("all nodes busy after, s", &|it| some(it.all_busy));
    row("moves of a job, mean", &|it| format!("{:.2}", it.moves));
    row("moves of a job, most", &|it| it.most_moves.to_string());
    row("moves refused", &|it| it.refused.to_string());
    row("swapping, node seconds", &|it| format!("{:.1}", it.swapping));
    row("sent by a node, mean", &|it| format!("{}/s", bytes(it.bytes as u64)));
    row("sent by a node, most", &|it| format!("{}/s", bytes(it.most_bytes as u64)));
    links(&mut row);
    row("fresh nodes known", &|it| format!("{:.1}", it.ages.fresh));
    row("age of knowledge, mean, s", &|it| format!("{:.2}", it.ages.mean));
    row("  median, s", &|it| format!("{:.2}", it.ages.median));
    row("  90 %, s", &|it| format!("{:.2}", it.ages.p90));
    row("  99 %, s", &|it| format!("{:.2}", it.ages.p99));
    row("false alarms", &|it| it.false_alarms.to_string());
    row("crash noticed by half, s", &|it| some(it.noticed.0));
    row("  by all, s", &|it| some(it.noticed.1));
    if reports.iter().any(|it| it.setup.churn != Churn::default()) {
        turnover(&mut row);
    }
    table
}

/// Adds a line: its name, and what is in it of each simulation.
type Row<'a> = dyn FnMut(&str, &dyn Fn(&Report) -> String) + 'a;

/// The lines about what the links of a node carry.
fn links(row: &mut Row<'_>) {
    row("links of a node", &|it| format!("{:.0}", it.links.count));
    row("  packets sent on them", &|it| format!("{:.0}/s", it.links.sent.packets));
    let mut sent = |name: &str, flow: fn(&Links) -> Flow| {
        row(name, &|it| format!("{}/s", bytes(flow(&it.links).bytes as u64)));
    };
    sent("  bytes, with headers", |it| it.sent);
    sent("    gossip", |it| it.gossip);
    sent("    pings", |it| it.pings);
    sent("    acknowledgements", |it| it.acks);
    sent("    probes", |it| it.probes);
    row("  timers", &|it| format!("{:.0}/s", it.links.timers));
}

/// The lines about how long something took.
fn times(row: &mut Row<'_>, name: &str, pick: fn(&Turnover) -> Times) {
    let some = |times: Times, value: f64| match times.count {
        0 => "-".to_string(),
        _ => format!("{value:.1}"),
    };
    row(&format!("  {name}, mean, s"), &|it| {
        let times = pick(&it.turnover);
        some(times, times.mean)
    });
    row("    most, s", &|it| {
        let times = pick(&it.turnover);
        some(times, times.most)
    });
    row("    not until the end", &|it| pick(&it.turnover).missing.to_string());
}

/// The lines about nodes that came and went.
fn turnover(row: &mut Row<'_>) {
    row("jobs lost, not by a crash", &|it| it.astray.to_string());
    row("nodes joined", &|it| it.turnover.joined.to_string());
    times(row, "known to 90 % after", |it| it.join_mostly);
    times(row, "known to all after", |it| it.join_known);
    times(row, "first job after", |it| it.working);
    row("nodes told to leave", &|it| it.turnover.told.to_string());
    times(row, "free after", |it| it.leaving);
    times(row, "then known to 90 % after", |it| it.leave_mostly);
    times(row, "then known to all after", |it| it.leave_known);
    row("  taken for crashed", &|it| it.turnover.mistaken.to_string());
    row("nodes crashed", &|it| it.turnover.crashed.to_string());
    times(row, "noticed by 90 % after", |it| it.crash_mostly);
    times(row, "noticed by all after", |it| it.crash_known);
}
