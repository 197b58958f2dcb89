//! Reads all data of backups, each piece once.
//!
//! The newest backup of a series comes first, and each of its blocks is compared with its hash. Of each older one, only the
//! files are read that the one before it in this order lacks. The tag of the encryption covers their content and their path.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use trilith_cluster::backups::{Backup, BackupId};

use crate::damage::Damage;
use crate::format::{self, Index, Kind, Link, PAGE, Part, Seal};
use crate::{Fault, Repository, THREADS, intact, parallel};

/// The backup that was verified last. Its intact files are not read again.
struct Known {
    seal: Seal,
    damage: Damage,
}

/// The state of a page before its pieces are read.
#[derive(Default)]
struct Page {
    /// The blocks that are known to be damaged, and why.
    lost: BTreeSet<u64>,
    problem: String,
    blocks: Vec<Block>,
}

/// A block with pieces to read.
struct Block {
    number: u64,
    links: Vec<Link>,
    /// The number of its first pieces that the known backup has as well.
    verified: usize,
}

impl Repository {
    /// Verifies all backups, and returns the damaged ones. With a `time`, each result is stored, and a verification with the
    /// same time continues after it. The next backup then sends the damaged blocks again.
    pub fn verify(&self, time: Option<u64>) -> Result<Vec<Backup>> {
        let mut damaged = Vec::new();
        for series in self.series()? {
            damaged.extend(self.verify_series(&series, time)?);
        }
        damaged.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(damaged)
    }

    fn verify_series(&self, series: &str, time: Option<u64>) -> Result<Vec<Backup>> {
        let (mut ids, mut known, mut damaged) = (self.ids(series)?, None, Vec::new());
        let (mut newest, mut has_intact) = (ids.last().cloned(), false);
        while let Some(id) = ids.pop() {
            let damage = self.verify_one(&id, time, &mut known)?;
            has_intact |= damage.as_ref().is_some_and(|it| it.problem.is_none());
            if let Some(Damage { problem: problem @ Some(_), .. }) = damage {
                damaged
                    .extend(self.describe(&id, None)?.map(|backup| Backup { problem, ..backup }));
            }
            // A backup that was made meanwhile can share data that is damaged or not verified.
            if !has_intact {
                ids.extend(self.ids(series)?.into_iter().filter(|it| Some(it) > newest.as_ref()));
                newest = newest.max(ids.last().cloned());
            }
        }
        Ok(damaged)
    }

    /// Returns the damage of a backup; `None`: it was deleted meanwhile.
    fn verify_one(
        &self,
        id: &BackupId,
        time: Option<u64>,
        known: &mut Option<Known>,
    ) -> Result<Option<Damage>> {
        let is_done = self.check(id)?.is_some_and(|check| Some(check.time) == time);
        let seal = intact(self.seal(id))?;
        let damage = match &seal {
            Err(Fault::Unsealed) => return Ok(None),
            _ if is_done => self.damage(id)?,
            Err(fault) => Damage::total(fault),
            Ok(seal) => self.read_all(seal, known.as_ref())?,
        };
        if !self.has(&Kind::Seal.path(id))? {
            return Ok(None);
        }
        if let Some(time) = time.filter(|_| !is_done) {
            self.record(id, time, &damage)?;
        }
        if let Some(seal) = seal.ok().filter(|_| !damage.is_total()) {
            *known = Some(Known { seal, damage: damage.clone() });
        }
        Ok(Some(damage))
    }

    fn read_all(&self, seal: &Seal, known: Option<&Known>) -> Result<Damage> {
        let mut damage = Damage::default();
        for (name, part) in &seal.parts {
            self.read_part(name, part, known, &mut damage)?;
        }
        Ok(damage)
    }

    fn read_part(
        &self,
        name: &str,
        part: &Part,
        known: Option<&Known>,
        damage: &mut Damage,
    ) -> Result<()> {
        for pages in part.pages.keys().collect::<Vec<_>>().chunks(4 * THREADS) {
            let mut blocks = Vec::new();
            for page in parallel(pages, |page| self.open_page((name, part), **page, known))? {
                damage.add(name, page.lost, &page.problem);
                blocks.extend(page.blocks);
            }
            let read = |it: &Block| {
                Ok(intact(self.read_block(name, it))?.err().map(|fault| (it.number, fault)))
            };
            for (block, fault) in parallel(&blocks, read)?.into_iter().flatten() {
                damage.add(name, [block], &fault.to_string());
            }
        }
        Ok(())
    }

    /// Compares the index of a page with that of the known backup.
    fn open_page(
        &self,
        (name, part): (&str, &Part),
        page: u64,
        known: Option<&Known>,
    ) -> Result<Page> {
        let (link, mut good) = (&part.pages[&page], Index::new());
        let other =
            known.and_then(|it| Some((&it.damage, it.seal.parts.get(name)?.pages.get(&page)?)));
        if let Some((damage, other)) = other {
            let lost = damage.blocks(name, page * PAGE..(page + 1) * PAGE);
            if other == link {
                return Ok(Page {
                    lost,
                    problem: damage.problem.clone().unwrap_or_default(),
                    ..Page::default()
                });
            }
            good = intact(self.index(name, page, other))?.unwrap_or_default();
            good.retain(|block, _| !lost.contains(block));
        }
        let block = |(number, links): (u64, Vec<Link>)| {
            let pairs = links.iter().zip(good.get(&number).into_iter().flatten());
            let verified = pairs.take_while(|(one, other)| one == other).count();
            (verified < links.len()).then_some(Block { number, links, verified })
        };
        Ok(match intact(self.index(name, page, link))? {
            Ok(index) => {
                Page { blocks: index.into_iter().filter_map(block).collect(), ..Page::default() }
            }
            Err(fault) => Page {
                lost: part.blocks(page).collect(),
                problem: fault.to_string(),
                ..Page::default()
            },
        })
    }

    fn read_block(&self, name: &str, Block { number, links, verified }: &Block) -> Result<()> {
        self.meter.advance(1);
        if *verified == 0 {
            return self.block(name, *number, links).map(drop);
        }
        for (depth, link) in links.iter().enumerate().skip(*verified) {
            let path = link.piece(name, *number, depth);
            ensure!(format::sectors(&self.get(&path)?).is_some(), Fault::Damaged(path));
        }
        Ok(())
    }
}
