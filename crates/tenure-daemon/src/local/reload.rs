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
use crate::{
    problem::{Problem, Result},
    settings::StartError,
};

/// By their keys. The node is always among them.
type Sources = BTreeMap<String, Source>;

impl Local {
    pub(crate) async fn load_files(self: &Arc<Self>) -> Result<(), StartError> {
        self.declare(self.read_files()?).await
    }

    pub(super) fn read_files(&self) -> Result<Sources, StartError> {
        let files = files::read(&self.files, self.requires_tokens).map_err(StartError::Invalid)?;
        let mut sources = Sources::from([(NODE.to_owned(), Source::of_node())]);
        let mut declaring_files = DeclaringFiles::default();
        let invalid = |path: &Path, why| StartError::Invalid(format!("{}: {why}", path.display()));
        for (path, file) in &files {
            if !file.ignored.is_empty() {
                let settings = file.ignored.join(", ");
                tracing::warn!(file = %path.display(), settings, "these settings of Consul have no effect");
            }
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
            definition.refusal_of_checks().map_or(Ok(()), Err)?;
            if let Some(problem) = definition.refusal() {
                tracing::warn!(file = %path.display(), %problem, "a setting has no effect");
            }
            let key = &definition.key;
            declaring_files.claim("ID", key, path)?;
            for check in &definition.checks {
                declaring_files.claim("check ID", &check.id, path)?;
            }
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
            let key = service_id.map_or(NODE.to_owned(), |id| self.node.key(&id));
            declaring_files.claim("check ID", &added.id, path)?;
            let unknown = || Problem::invalid(format!("field ServiceID: no file declares the ID {key:?}"));
            let source = sources.get_mut(&key).ok_or_else(unknown)?;
            source.add([added]);
            self.validate(source.clone())?.refusal_of_checks().map_or(Ok(()), Err)?;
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
        for id in self.undeclared_checks(&sources) {
            self.remove_check(&id).await.map_err(failed)?;
        }
        // The node comes first, because its checks count for the instances. A check that has moved is free only in the second pass.
        let pass = || join_all(sources.iter().map(|(key, source)| self.declare_one(key, source)));
        if pass().await.iter().all(Result::is_ok) {
            return Ok(());
        }
        pass().await.into_iter().collect::<Result<()>>().map_err(failed)
    }

    /// The checks that a request has taken over with an instance from a file, if no file declares this instance any more.
    fn undeclared_checks(&self, sources: &Sources) -> Vec<String> {
        let table = self.table();
        let undeclared = table.instances().filter(|(key, _)| !sources.contains_key(*key));
        let added = undeclared.flat_map(|(_, entry)| &entry.source.edits.added);
        added.filter(|check| check.origin == Origin::File).map(|check| check.id.clone()).collect()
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

/// Finds the IDs that are declared twice.
#[derive(Default)]
struct DeclaringFiles(HashMap<(&'static str, String), PathBuf>);

impl DeclaringFiles {
    fn claim(&mut self, what: &'static str, id: &str, path: &Path) -> Result<()> {
        match self.0.insert((what, id.to_owned()), path.to_owned()) {
            None => Ok(()),
            Some(other) => {
                Err(Problem::invalid(format!("the {what} {id:?} is also declared in {}", other.display())))
            }
        }
    }
}
