//! How each table and folder is erased, restored and retained. Tests compare these declarations with the schema,
//! with the files, and with what an erasure, a restore and the passing of time leave.

use crate::app::App;

/// What an erasure does.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Treatment {
    /// It is about no customer, and has no column that leads to one.
    Impersonal,
    /// It has only ids, keyed hashes or short-lived sealed values, which must outlast an erasure.
    Retained,
    /// It is exported, erased and expired. Only `personal_data::declare` gives a table this treatment.
    Personal,
}

/// What a restore does, before it repeats the erasures.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Restore {
    /// It returns to the state of the backup.
    Backup,
    /// The journal then repeats some later changes.
    Journal,
    /// The restore then cancels the work that was pending in it, or adds rows about itself.
    Adjusted,
    /// It is not in backups, like a folder that describes the time after them.
    Excluded,
}

/// When its rows or files are deleted, besides by an erasure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lifetime {
    /// After a retention period of the settings.
    Period,
    /// With the contact or the record that they belong to.
    Owner,
    /// After a time that desk sets.
    Expires,
    /// Once there are too many.
    Capped,
    /// When a user or the feature no longer needs them.
    UntilDeleted,
    Forever,
}

/// A table's name and rules.
pub type Rules = (&'static str, Restore, Lifetime);

pub struct Table {
    pub name: &'static str,
    pub treatment: Treatment,
    pub restore: Restore,
    pub lifetime: Lifetime,
}

/// A folder of desk's files.
pub struct Folder {
    pub name: &'static str,
    pub treatment: Treatment,
    pub restore: Restore,
    pub lifetime: Lifetime,
    /// For a customer's files: a query that finds a row while the file `$1` is to be kept.
    pub owner: Option<&'static str>,
}

impl App {
    pub fn tables(&mut self, treatment: Treatment, tables: &[Rules]) {
        for &(name, restore, lifetime) in tables {
            self.add(Table { name, treatment, restore, lifetime });
        }
    }

    /// Declares a folder without customers' data.
    pub fn folder(&mut self, treatment: Treatment, (name, restore, lifetime): Rules) {
        self.add(Folder { name, treatment, restore, lifetime, owner: None });
    }

    /// Declares a folder whose files are erased and expire with the rows that `owner` finds.
    pub fn personal_folder(&mut self, name: &'static str, owner: &'static str) {
        self.add(Folder {
            name,
            treatment: Treatment::Personal,
            restore: Restore::Backup,
            lifetime: Lifetime::Owner,
            owner: Some(owner),
        });
    }
}
