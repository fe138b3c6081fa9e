// SPDX-License-Identifier: GPL-2.0-only
//! Parts of manual pages besides the command lines: examples, which the help also shows, files, and related pages.

/// A command line, or the name of a file, and what it does or holds.
type Entry = (&'static str, &'static str);

/// The hand-written part of a program's page.
#[derive(Clone, Copy, Default)]
pub struct Page {
    /// Command lines that people need most.
    pub examples: &'static [Entry],
    /// Files that the program reads or writes.
    pub files: &'static [Entry],
    /// Other pages besides openmosix(7), as in `mosctl(1)`.
    pub see_also: &'static [&'static str],
}

const CONF: Entry = ("/etc/openmosix/openmosix.conf", "node configuration");
const CHECKPOINTS: Entry = ("~/.local/state/openmosix", "default directory for checkpoints");
const KEY: Entry = ("/etc/openmosix/key", "cluster key; identical on all nodes, mode 600");
const LEVEL: Entry = ("/etc/default/grub.d/openmosix-cpu.cfg", "processor level of this node");
const MAP: Entry = ("/etc/openmosix.map", "node numbers and addresses");
const NODES: Entry = ("/proc/hpc/nodes", "state of each known node");

const MOSRUN: Page = Page {
    examples: &[
        ("mosrun -l CMD", "let CMD migrate automatically, even if the shell is locked"),
        ("mosrun -3 CMD", "run CMD on node 3 and lock it there"),
        ("mosrun -l -3 CMD", "start CMD on node 3 and allow further migration"),
        ("mosrun -j1,3-5 CMD", "run CMD on a random listed node and lock it there"),
        ("mosrun --nodes 1,3-5 CMD", "balance CMD only among these nodes and home"),
        ("mosrun --cpus 8 CMD", "run CMD on a node that has 8 processors for it"),
        ("mosrun --mem 20G CMD", "run CMD on a node that has 20 GiB of memory for it"),
        ("mosrun --wide make", "run one job per usable processor of the cluster"),
        ("mosrun -L CMD", "lock CMD to the node on which it starts"),
        ("mosrun -A 10 CMD", "save CMD every 10 minutes; restart it if a node is lost"),
    ],
    files: &[
        ("/proc/self/goto", "node on which the next program starts"),
        ("/proc/self/lock", "lock against automatic migration"),
        ("/proc/self/resources", "processors and memory of the job, and its node"),
        ("/proc/hpc/decay", "decay policy of the calling process"),
        ("/usr/lib/openmosix/wide", "wrappers for nproc and ninja, and a module for Python"),
    ],
    see_also: &["migrate(1)", "mosctl(1)", "mosrestore(1)", "openmosix(8)"],
};

/// The page of a program; an empty one if nothing is to be added.
pub fn of(program: &str) -> Page {
    match program {
        "migrate" => Page {
            examples: &[
                ("migrate 1234 2", "migrate process 1234 to node 2 and keep it there"),
                ("migrate 1234 home", "migrate the process home and keep it there"),
                ("migrate 1234 balance", "return the process to the load balancer"),
                ("migrate $! 2", "migrate the shell's most recent background job"),
                ("migrate 1234 checkpoint", "save the job, and print the name of the checkpoint"),
                ("migrate 1234 chkexit -C run.ckpt", "save the job to run.ckpt, and end it"),
            ],
            files: &[
                ("/proc/PID/goto", "requested migration target"),
                ("/proc/PID/migration", "record of the last migration"),
                ("/proc/PID/cantmove", "stay reasons that prevent migration"),
                CHECKPOINTS,
            ],
            see_also: &["mosctl(1)", "mosrestore(1)", "mosrun(1)", "mps(1)"],
        },
        "mosrestore" => Page {
            examples: &[
                ("mosrestore run.ckpt", "restart the job; ./run.ckpt does the same"),
                ("mosrestore -I run.ckpt", "show the job and what prevents its restart"),
                ("mosrestore -O 1=new.out run.ckpt", "use a moved copy of the job's output"),
            ],
            files: &[CHECKPOINTS, ("FILE.waits", "copies for whose disk space a job has waited")],
            see_also: &["migrate(1)", "mosrun(1)", "chpoxctl(1)"],
        },
        "chpoxctl" => Page {
            examples: &[
                ("chpoxctl add 1234 31 9 run.dump", "let \"kill -31 1234\" save the job"),
                ("chpoxctl del 1234", "end the registration"),
            ],
            files: &[("FILE.log", "reasons why saves to the checkpoint FILE have failed")],
            see_also: &["mosrestore(1)", "migrate(1)"],
        },
        "mosrun" => MOSRUN,
        "mosctl" => Page {
            examples: &[
                ("mosctl nodes", "list the nodes and their load"),
                ("mosctl why 1234", "explain the placement of process 1234"),
                ("mosctl ps aux", "list all processes and their nodes"),
                ("mosctl set block yes", "refuse new guests"),
                ("mosctl expel", "migrate all guests away and refuse new ones"),
                (
                    "mosctl nodes | awk '$3 == \"up\" { print $1 }'",
                    "print the numbers of the nodes that are up",
                ),
            ],
            files: &[CONF, KEY, NODES, ("/proc/hpc/admin", "switches and settings of this node")],
            see_also: &["migrate(1)", "mps(1)", "openmosix(8)", "openmosix.conf(5)"],
        },
        "mosmon" => Page {
            examples: &[
                ("mosmon", "show the load of all nodes; press h for help"),
                ("mosmon -m", "show the memory usage of all nodes"),
                ("mosmon --once", "print one table, for scripts"),
            ],
            files: &[NODES],
            see_also: &["mosctl(1)", "mtop(1)"],
        },
        "mps" => Page {
            examples: &[
                ("mps", "list the processes on this terminal"),
                ("mps aux", "list all processes in full format"),
                ("mps -e --away", "list the processes that run away from home"),
                (
                    "mps -e --no-legend | awk '$2 == 2 { print $1 }'",
                    "print the PIDs of processes on node 2",
                ),
            ],
            files: &[("/proc/PID/where", "current node of a process; 0 is the home node")],
            see_also: &["mtop(1)", "mosctl(1)", "ps(1)"],
        },
        "mtop" => Page {
            examples: &[
                ("mtop --away", "monitor the processes that run away from home"),
                ("mtop --once -l 5", "print the five processes with the highest CPU usage"),
            ],
            files: &[("/proc/PID/where", "current node of a process; 0 is the home node")],
            see_also: &["mps(1)", "migrate(1)", "top(1)"],
        },
        "openmosix" => Page {
            examples: &[
                ("openmosix init", "create a cluster and print the join command"),
                ("openmosix join alpha --token omx1…", "join the cluster that alpha belongs to"),
                ("openmosix status", "show the cluster state and any warnings"),
                ("openmosix web", "print a link to the live page of the cluster"),
                ("make -j$(openmosix nproc)", "run one job per usable processor of the cluster"),
                ("openmosix level --dry-run", "show the processor level common to all nodes"),
                ("openmosix drain", "drain this node before maintenance or shutdown"),
                ("openmosix resume", "return a drained node to service"),
                ("openmosix leave", "undo init or join"),
            ],
            files: &[CONF, KEY, LEVEL],
            see_also: &["mosctl(1)", "omd(8)", "openmosix.conf(5)"],
        },
        "setpe" => Page {
            examples: &[
                ("setpe -w", "configure this node from the map file"),
                ("setpe --join 10.0.0.1", "join a cluster through that node, without a map"),
                ("setpe --check", "validate the map file only"),
                ("setpe --off", "leave the cluster"),
            ],
            files: &[MAP, KEY, ("/proc/hpc/admin/config", "the kernel's node table")],
            see_also: &["showmap(8)", "omdiscd(8)", "openmosix.conf(5)"],
        },
        "showmap" => Page {
            examples: &[("showmap", "print the kernel's node table")],
            files: &[("/proc/hpc/admin/config", "the kernel's node table")],
            see_also: &["setpe(8)", "mosctl(1)"],
        },
        "omdiscd" => Page {
            examples: &[
                ("omdiscd", "discover the other nodes and join them"),
                ("omdiscd -n -i eth0", "use eth0 only, and run in the foreground"),
            ],
            files: &[CONF, KEY],
            see_also: &["setpe(8)", "openmosix.conf(5)"],
        },
        "omsim" => Page {
            examples: &[
                ("omsim", "simulate ten nodes and forty jobs with all strategies"),
                ("omsim -n 10,100,1000 -s openmosix", "compare three cluster sizes"),
            ],
            ..Page::default()
        },
        _ => Page::default(),
    }
}

impl Page {
    /// The examples in two columns, as the help shows them.
    pub fn help(&self) -> String {
        let width = self.examples.iter().map(|(command, _)| command.len()).max().unwrap_or(0);
        let line = |(command, does): &Entry| format!("\n  {command:width$}  {does}");
        self.examples.iter().map(line).collect()
    }

    /// The sections at the end of a manual page.
    pub fn manual(&self) -> String {
        let mut text = String::new();
        for (title, style, entries) in
            [("EXAMPLES", "B", self.examples), ("FILES", "I", self.files)]
        {
            if !entries.is_empty() {
                text.push_str(&format!(".SH {title}\n"));
            }
            for (what, does) in entries {
                // As they are typed: roff would make typographical signs of them.
                let what = what.replace('-', "\\-").replace('\'', "\\(aq").replace('"', "\\(dq");
                text.push_str(&format!(".TP\n.{style} \"{what}\"\n{does}\n"));
            }
        }
        text + &see_also(self.see_also.iter().copied().chain(["openmosix(7)"]))
    }
}

/// The section that names other pages, as in `mosctl(1)`.
pub fn see_also<'a>(pages: impl IntoIterator<Item = &'a str>) -> String {
    let one = |page: &str| format!(".BR {}", page.replacen('(', " (", 1));
    let pages: Vec<String> = pages.into_iter().map(one).collect();
    format!(".SH \"SEE ALSO\"\n{}\n", pages.join(",\n"))
}
