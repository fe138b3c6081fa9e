// SPDX-License-Identifier: GPL-2.0-only
//! The plan of `openmosix join` and `openmosix level` for real processors.

mod mask;
mod models;

use fake::Tree;
use mosix::System;
use mosix::level::Level;
use pure::balance::isa::Isa;
use pure::balance::isa::features::FeatureSet;
use pure::balance::isa::level::IsaLevel;

use models::{LAPTOPS, Model, SERVERS};

/// Nodes that plan from their files in `/proc`, and boot with the resulting parameter.
struct Cluster {
    tree: Tree,
    models: Vec<Model>,
    isas: Vec<Isa>,
}

impl Cluster {
    fn new(models: &[Model]) -> Self {
        let isas = models.iter().map(Model::isa).collect();
        Self { tree: Tree::new(), models: models.to_vec(), isas }
    }

    /// Returns the level that `join` offers on the node with this index.
    fn plan(&self, index: usize) -> Level {
        let list = |features: FeatureSet| features.names().collect::<Vec<_>>().join(" ");
        for (id, isa) in (1..).zip(&self.isas) {
            let Isa { has, hidden, avx512_offset, pkru_offset, filters } = *isa;
            let text = format!(
                "features: {}\nhidden: {}\navx512_offset: {avx512_offset}\n\
                 pkru_offset: {pkru_offset}\nfilters: {}\n",
                list(has),
                list(hidden),
                u8::from(filters)
            );
            self.tree.write(&format!("proc/hpc/nodes/{id}/processor"), &text);
            self.tree.write(&format!("proc/hpc/nodes/{id}/status"), "3\n");
        }
        self.tree.write("proc/hpc/admin/mospe", &format!("{}\n", index + 1));
        let flag = if self.models[index].faults { "cpuid_fault" } else { "" };
        self.tree.write("proc/cpuinfo", &format!("flags : fpu {flag}\n"));
        System::at(self.tree.root()).best_level().unwrap()
    }

    /// Lets each node in turn plan and reboot, and checks that none has to reboot again.
    fn level(mut self, order: impl Iterator<Item = usize>) -> Self {
        for index in order {
            let reboots = self.plan(index).reboot;
            let Some(own) = reboots.iter().find(|it| usize::from(it.id) == index + 1) else {
                continue;
            };
            let value = own.parameter.strip_prefix("openmosix.cpu=").unwrap();
            let level = IsaLevel::parse(value, |word| panic!("the kernel rejects {word}"));
            let (model, isa) = (self.models[index], level.apply(&self.models[index].isa()));
            assert!(model.faults || (isa.hidden.is_empty() && !isa.filters), "{}", model.name);
            self.isas[index] = isa;
        }
        for index in 0..self.models.len() {
            let reboots = self.plan(index).reboot;
            assert!(reboots.is_empty(), "{reboots:?} in {:?}", self.models);
        }
        self
    }

    fn levelled(models: &[Model]) -> Self {
        Self::new(models).level(0..models.len())
    }

    fn works(&self, home: usize, target: usize) -> bool {
        self.isas[home].check_new(&self.isas[target]).is_ok()
    }
}

#[test]
fn most_laptops_can_use_most_servers_after_one_reboot() {
    let (mut before, mut after, mut hiding) = (0, 0, 0);
    for pair in LAPTOPS.into_iter().flat_map(|laptop| SERVERS.map(|server| [laptop, server])) {
        let (fresh, levelled) = (Cluster::new(&pair), Cluster::levelled(&pair));
        assert_eq!(levelled.isas, Cluster::new(&pair).level((0..2).rev()).isas, "{pair:?}");
        before += usize::from(fresh.works(0, 1));
        after += usize::from(levelled.works(0, 1));
        hiding += usize::from(levelled.isas.iter().any(|it| it.filters || !it.hidden.is_empty()));
        if !levelled.works(0, 1) {
            assert!(pair.iter().any(|it| !it.faults), "{pair:?}");
            assert_eq!(levelled.isas, fresh.isas, "a useless reboot of {pair:?}");
        }
    }
    println!("{before} of 49 pairs work without a level, and {after} with it; {hiding} hide");
    assert!(after >= 36, "{after} of 49 pairs work");
}

#[test]
fn one_cluster_of_all_models_separates_only_intel_from_zen_3() {
    let models = [LAPTOPS, SERVERS].concat();
    let all = Cluster::levelled(&models);
    let is_amd = |model: &Model| ["Ryzen", "EPYC"].iter().any(|it| model.name.starts_with(it));
    for (from, home) in models.iter().enumerate() {
        for (to, target) in models.iter().enumerate() {
            let is_possible = is_amd(home) == is_amd(target) || (home.faults && target.faults);
            assert_eq!(all.works(from, to), is_possible, "{} to {}", home.name, target.name);
        }
    }
}

#[test]
fn a_node_that_fits_no_other_costs_them_nothing() {
    let models = ["i7-1165G7", "Xeon 8351N", "EPYC 7763"].map(Model::named);
    let (three, two) = (Cluster::levelled(&models), Cluster::levelled(&models[..2]));
    assert_eq!(three.isas, [two.isas[0], two.isas[1], models[2].isa()]);
    assert!(three.works(0, 1) && three.isas[1].has.contains(FeatureSet::AVX512F));
}

#[test]
fn local_programs_keep_the_features_that_only_guests_must_not_see() {
    let cluster = Cluster::levelled(&["Ryzen 5800H", "EPYC 9654"].map(Model::named));
    assert!(cluster.works(0, 1) && cluster.works(1, 0));
    assert!(cluster.isas[1].filters && cluster.isas[1].hidden.is_empty());
}
