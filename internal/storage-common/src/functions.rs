//! A macro for the public functions that every store crate has, so that their code and docs exist
//! once.

/// Defines `open_or_rebuild` and `rebuild` beside a store's `open_with`. `$format` makes the
/// store's [`Format`](crate::Format) from its settings, and doc comments add to the errors of
/// `rebuild`. `Path`, `StoreError` and `Stores` must be in scope.
#[doc(hidden)]
#[macro_export]
macro_rules! rebuild_functions {
    ($(#[$more:meta])* $config:ty, $format:expr) => {
        /// As [`open_with`], but rebuilds the stores if they are corrupt: see [`rebuild`].
        ///
        /// # Errors
        /// As [`rebuild`], and [`StoreError::InUse`].
        pub fn open_or_rebuild(
            directory: impl AsRef<Path>,
            config: &$config,
        ) -> Result<Stores, StoreError> {
            let directory = directory.as_ref();
            match open_with(directory, config) {
                Err(error) if error.is_damage() => rebuild(directory, config, &error.to_string()),
                opened => opened,
            }
        }

        /// Replaces the stores in `directory` by new ones, for `reason`, and opens them. Use this
        /// if the stores were found corrupt, here or by their node, or if their disk was lost.
        ///
        /// The old files are moved into `damaged-1` (then `-2`, `-3`), and none is deleted. The new
        /// stores are empty, apart from intact snapshots, and record that the node has lost its
        /// state. A node that starts on them is a new incarnation: it abstains from elections, gets
        /// the lost data from the leader, and becomes a voter again without an operator, provided
        /// that the others form a quorum without it. It never bootstraps a group: an initial
        /// membership is ignored. So do not call this if no other node has the data.
        ///
        /// Stop the node first.
        ///
        /// If the process crashes during the rebuild, the next function that opens the directory
        /// completes it.
        ///
        /// # Errors
        /// [`StoreError::Moved`] or [`StoreError::Unfinished`] for stores whose data was moved
        /// away, or did not arrive completely; [`StoreError::KeepsFailing`] for a directory that
        /// was rebuilt three times already; [`StoreError::InUse`], [`StoreError::Io`].
        $(#[$more])*
        #[doc(alias = "repair")]
        pub fn rebuild(
            directory: impl AsRef<Path>,
            config: &$config,
            reason: &str,
        ) -> Result<Stores, StoreError> {
            $crate::Format::rebuild(&$format(config), directory.as_ref(), reason)?;
            open_with(directory, config)
        }
    };
}
