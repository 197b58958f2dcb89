//! Removes the data of deleted backups that no other one needs.
//!
//! Usually this compares the indexes of a deleted backup with those of its neighbours, so the work follows the changes between
//! them. If its indexes are damaged or it is not in the line, a *sweep* lists the files instead.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result};
use trilith_cluster::backups::BackupId;

use crate::catalog::{self, Kept};
use crate::format::{self, File, Kind, Link, PAGE, Part, Seal, fingerprint};
use crate::{Fault, Repository, intact, parallel};

/// The pages of a deleted backup that are not freed yet; `None`: it needs a sweep.
pub(crate) type Remains = Option<BTreeMap<String, Part>>;

/// The sorted [fingerprints](fingerprint) of the needed files, by part and page; `None`: an index cannot be read, so any
/// file of this page may be needed.
#[derive(Default)]
struct Needs(BTreeMap<(String, u64), Option<Vec<u64>>>);

impl Needs {
    /// Whether a file of a page is needed; `None`: that is not known.
    fn has(&self, (part, page): (&str, u64), path: &str) -> Option<bool> {
        let Some(files) = self.0.get(&(part.into(), page)) else { return Some(false) };
        Some(files.as_ref()?.binary_search(&fingerprint(path)).is_ok())
    }

    fn add(&mut self, (part, page): (&str, u64), more: Option<Vec<u64>>) {
        let files = self.0.entry((part.into(), page)).or_insert(Some(Vec::new()));
        *files = files.take().zip(more).map(|(mut all, more)| {
            all.extend(more);
            all.sort_unstable();
            all.dedup();
            all.shrink_to_fit();
            all
        });
    }
}

/// The result of the work on one page.
#[derive(PartialEq, Eq)]
enum Page {
    Freed,
    /// The index of a kept backup is damaged. The page waits until that backup is deleted.
    Waits,
    /// Its own index is damaged.
    Unknown,
}

impl Repository {
    /// Completes the deletions of a series. `unrecorded` are further ones that the store had no space to record.
    pub(crate) fn free(&self, series: &str, unrecorded: Vec<BackupId>) -> Result<()> {
        let mut deleted = self.listed(Kind::Deletion, series)?.into_keys().collect::<Vec<_>>();
        if deleted.is_empty() && unrecorded.is_empty() {
            return Ok(());
        }
        let (mut catalog, mut kept) = (self.catalog(series)?, self.ids(series)?);
        // An incomplete listing must not free the data of the backups that it lacks.
        for id in catalog.keys() {
            if kept.binary_search(id).is_err() && self.has(&Kind::Seal.path(id))? {
                kept.insert(kept.partition_point(|it| it < id), id.clone());
            }
        }
        // These were interrupted before their seals were removed.
        self.remove(
            deleted.extract_if(.., |id| kept.contains(id)).map(|id| Kind::Deletion.path(&id)),
        )?;
        let done =
            self.free_data(series, &Kept { ids: &kept, catalog: &catalog }, deleted, unrecorded)?;
        for kind in [Kind::Check, Kind::Losses, Kind::Freeze, Kind::Deletion] {
            self.remove(done.iter().map(|id| kind.path(id)))?;
        }
        if kept.is_empty() {
            return self.remove([catalog::path(series)]);
        }
        catalog.retain(|id, _| !done.contains(id));
        // Entries without a backup do no harm.
        let _ = self.save(&catalog::path(series), &catalog);
        Ok(())
    }

    /// Returns the backups whose data is freed. `swept` are those that are known to need a sweep.
    fn free_data(
        &self,
        series: &str,
        kept: &Kept<'_>,
        deleted: Vec<BackupId>,
        mut swept: Vec<BackupId>,
    ) -> Result<Vec<BackupId>> {
        let first = |id: &BackupId| kept.before(id).map_or(0, |it| it.number + 1);
        let mut done = Vec::new();
        for id in deleted {
            let remains: Remains =
                intact(self.load(&Kind::Deletion.path(&id)))?.unwrap_or_default();
            let mut others = kept.sharers(&(first(&id)..=id.number));
            others.extend(kept.before(&id));
            let parts = remains.filter(|_| kept.in_line(&id) && !kept.ids.is_empty());
            match parts.map(|parts| self.free_parts(parts, &others)).transpose()?.flatten() {
                Some(left) if left.values().all(|it| it.pages.is_empty()) => done.push(id),
                // If this fails, the next try only has more to read.
                Some(left) => drop(self.save(&Kind::Deletion.path(&id), &Some(left))),
                None => swept.push(id),
            }
        }
        // Higher numbers can be those of an unfinished backup, which is of no use once all others are deleted.
        let last =
            swept.iter().map(|id| if kept.ids.is_empty() { u32::MAX } else { id.number }).max();
        if let Some((first, last)) = swept.iter().map(first).min().zip(last)
            && self.sweep(series, kept, &(first..=last))?
        {
            done.append(&mut swept);
        }
        Ok(done)
    }

    /// Removes the files of a deleted backup that these others do not need, and returns the rest.
    fn free_parts(
        &self,
        mut parts: BTreeMap<String, Part>,
        others: &[&BackupId],
    ) -> Result<Remains> {
        let mut needs = Needs::default();
        for id in others {
            let seal = self.kept_seal(id)?;
            for (name, part) in &mut parts {
                let theirs = seal.parts.get(name).map(|it| &it.pages);
                part.pages.retain(|page, link| theirs.and_then(|it| it.get(page)) != Some(link));
            }
            let is_open =
                |name: &str, page| parts.get(name).is_some_and(|it| it.pages.contains_key(&page));
            self.gather(&seal, is_open, &mut needs)?;
        }
        for (name, part) in &mut parts {
            let pages = Vec::from_iter(std::mem::take(&mut part.pages));
            let results =
                parallel(&pages, |(page, link)| self.free_page((name, *page), link, &needs))?;
            if results.contains(&Page::Unknown) {
                return Ok(None);
            }
            part.pages.extend(
                pages.into_iter().zip(results).filter(|it| it.1 == Page::Waits).map(|it| it.0),
            );
        }
        Ok(Some(parts))
    }

    /// The index is removed last, so a missing one means that the page is freed.
    fn free_page(
        &self,
        place @ (name, page): (&str, u64),
        link: &Link,
        needs: &Needs,
    ) -> Result<Page> {
        let path = link.index(name, page);
        if needs.has(place, &path).is_none() {
            return Ok(Page::Waits);
        }
        match intact(self.index(name, page, link))? {
            Ok(index) => {
                let pieces = format::pieces(name, &index);
                self.remove(pieces.filter(|it| needs.has(place, it) == Some(false)))?;
                self.remove([path])?;
            }
            Err(Fault::Missing(_)) => {}
            Err(_) => return Ok(Page::Unknown),
        }
        self.meter.advance(PAGE.try_into()?);
        Ok(Page::Freed)
    }

    /// Removes the files with these numbers that no kept backup needs. Returns false if some must wait.
    fn sweep(&self, series: &str, kept: &Kept<'_>, numbers: &RangeInclusive<u32>) -> Result<bool> {
        let (mut needs, mut is_complete) = (Needs::default(), true);
        for id in kept.sharers(numbers) {
            self.gather(&self.kept_seal(id)?, |_, _| true, &mut needs)?;
        }
        let folder = format!("data/{series}");
        let all = self.store.folders(&folder).with_context(|| format!("cannot list {folder}"))?;
        for number in all.iter().filter(|it| it.parse().is_ok_and(|it| numbers.contains(&it))) {
            self.remove_below(&format!("{folder}/{number}"), |path| {
                let is_needed =
                    File::at(path).map_or(Some(false), |it| needs.has((&it.part, it.page), path));
                is_complete &= is_needed.is_some();
                is_needed == Some(false)
            })?;
            self.meter.advance(1);
        }
        Ok(is_complete)
    }

    fn kept_seal(&self, id: &BackupId) -> Result<Seal> {
        self.seal(id).with_context(|| {
            format!("no space is freed until the backup {id} can be read or is deleted")
        })
    }

    /// Adds the files that a backup needs in the wanted pages.
    fn gather(
        &self,
        seal: &Seal,
        is_wanted: impl Fn(&str, u64) -> bool,
        needs: &mut Needs,
    ) -> Result<()> {
        for (name, part) in &seal.parts {
            let is_new = |(page, link): &(&u64, &Link)| {
                is_wanted(name, **page)
                    && needs.has((name, **page), &link.index(name, **page)) == Some(false)
            };
            let pages = part.pages.iter().filter(is_new).collect::<Vec<_>>();
            let found = parallel(&pages, |(page, link)| self.fingerprints(name, **page, link))?;
            for ((page, _), files) in pages.into_iter().zip(found) {
                needs.add((name, *page), files);
            }
        }
        Ok(())
    }

    /// The fingerprints of an index and its pieces; `None`: it cannot be read.
    fn fingerprints(&self, name: &str, page: u64, link: &Link) -> Result<Option<Vec<u64>>> {
        let Ok(index) = intact(self.index(name, page, link))? else { return Ok(None) };
        self.meter.advance(1);
        let paths = format::pieces(name, &index).chain([link.index(name, page)]);
        Ok(Some(paths.map(|it| fingerprint(&it)).collect()))
    }
}
