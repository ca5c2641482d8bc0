//! Applies the agent's service files at startup and on a reload: it adds, changes and removes the instances and checks that they
//! declare.

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::future::{join_all, try_join_all};

use super::{
    Local, check,
    definition::{Definition, NODE, Progress},
    files::{self, Declared},
    source::{Origin, Source},
};
use crate::serve::{
    problem::{Problem, Result},
    settings::StartError,
};

/// By their keys. The node is always among them.
type Sources = BTreeMap<String, Source>;

impl Local {
    pub(in crate::serve) async fn load_files(self: &Arc<Self>) -> Result<(), StartError> {
        self.declare(self.read_files()?).await
    }

    pub(super) fn read_files(&self) -> Result<Sources, StartError> {
        let files = files::read(&self.files).map_err(StartError::Invalid)?;
        let mut sources = Sources::from([(NODE.to_owned(), Source::of_node())]);
        let mut declaring_files = DeclaringFiles::default();
        let invalid = |path: &Path, why| StartError::Invalid(format!("{}: {why}", path.display()));
        for (path, file) in &files {
            self.read_services(path, file, &mut sources, &mut declaring_files)
                .map_err(|why| invalid(path, why))?;
        }
        // A check can belong to a service of a later file.
        for (path, file) in &files {
            self.read_checks(path, file, &mut sources, &mut declaring_files)
                .map_err(|why| invalid(path, why))?;
        }
        Ok(sources)
    }

    fn read_services(
        &self,
        path: &Path,
        file: &Declared,
        sources: &mut Sources,
        declaring_files: &mut DeclaringFiles,
    ) -> Result<()> {
        for object in &file.services {
            let definition = self.validate(Source::new(Origin::File, object))?;
            match definition.refusal() {
                Some(problem) if file.is_strict => return Err(problem),
                Some(problem) => tracing::warn!(file = %path.display(), %problem, "a setting is ignored"),
                None => {}
            }
            declaring_files.claim("ID", &definition.key, path)?;
            definition
                .checks
                .iter()
                .try_for_each(|check| declaring_files.claim("check ID", &check.id, path))?;
            sources.insert(definition.key, definition.source);
        }
        Ok(())
    }

    fn read_checks(
        &self,
        path: &Path,
        file: &Declared,
        sources: &mut Sources,
        declaring_files: &mut DeclaringFiles,
    ) -> Result<()> {
        for object in &file.checks {
            let (service_id, added) = check::separate(object.clone(), Origin::File)?;
            declaring_files.claim("check ID", &added.id, path)?;
            let key = service_id.map_or(NODE.to_owned(), |id| self.node.key(&id));
            let unknown = || Problem::invalid(format!("field ServiceID: no file declares the ID {key:?}"));
            let source = sources.get_mut(&key).ok_or_else(unknown)?;
            source.add([added]);
            self.validate(source.clone())?.refusal().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    fn validate(&self, source: Source) -> Result<Definition> {
        let definition = Definition::read(source, &self.node)?;
        self.prepare(&definition, &Progress::new())?;
        Ok(definition)
    }

    /// Makes these the only instances and checks from files.
    pub(super) async fn declare(self: &Arc<Self>, sources: Sources) -> Result<(), StartError> {
        let gone: Vec<_> = (self.table().instances())
            .filter(|(key, entry)| entry.source.origin == Origin::File && !sources.contains_key(*key))
            .map(|(key, _)| key.to_owned())
            .collect();
        let failed = |problem: Problem| StartError::System(problem.message);
        try_join_all(gone.iter().map(|key| self.deregister(key))).await.map_err(failed)?;
        // The node comes first, because its checks count for the instances. A check that has moved is free only in the second pass.
        let pass = || join_all(sources.iter().map(|(key, source)| self.declare_one(key, source)));
        if pass().await.iter().all(Result::is_ok) {
            return Ok(());
        }
        pass().await.into_iter().collect::<Result<()>>().map_err(failed)
    }

    /// What has not changed is left alone, and so is what requests have added.
    async fn declare_one(self: &Arc<Self>, key: &str, source: &Source) -> Result<()> {
        let _guard = self.lock_id(key).await;
        let mut source = source.clone();
        let current = self.current(key);
        let is_same = match &current {
            Some((old, _)) => old.source.declares_the_same(&source),
            None => key == NODE && source.edits.added.is_empty(),
        };
        if is_same {
            return Ok(());
        }
        let (old, progress) = current.unzip();
        let old = old.map(|old| old.source.edits).unwrap_or_default();
        source.edits.maintenance = old.maintenance;
        let requested = old.added.into_iter().filter(|check| check.origin == Origin::Http);
        let definition = Definition::read(source, &self.node)?.keep(requested, &self.node)?;
        self.add(&definition, &progress.unwrap_or_default()).await.map(drop)
    }
}

/// The file that declares each ID.
#[derive(Default)]
struct DeclaringFiles(HashMap<(&'static str, String), PathBuf>);

impl DeclaringFiles {
    fn claim(&mut self, what: &'static str, id: &str, path: &Path) -> Result<()> {
        let Some(other) = self.0.insert((what, id.to_owned()), path.to_owned()) else { return Ok(()) };
        Err(Problem::invalid(format!("the {what} {id:?} is also declared in {}", other.display())))
    }
}
