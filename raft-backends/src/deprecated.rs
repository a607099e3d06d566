//! The former names of renamed items. Programs that use them still compile.

use crate::{Address, StoreKind, TransportKind};

impl StoreKind {
    #[doc(hidden)]
    #[deprecated(note = "use `all_compiled`")]
    pub fn built() -> impl Iterator<Item = Self> {
        Self::all_compiled()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `compiled`")]
    pub fn lacks_feature(self) -> Option<&'static str> {
        self.compiled().err().map(|_| self.as_str())
    }
}

impl TransportKind {
    #[doc(hidden)]
    #[deprecated(note = "use `Tls`")]
    #[expect(non_upper_case_globals, reason = "the constant stands for a variant")]
    pub const TcpTls: Self = Self::Tls;

    #[doc(hidden)]
    #[deprecated(note = "use `all_compiled`")]
    pub fn built() -> impl Iterator<Item = Self> {
        Self::all_compiled()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `compiled`")]
    pub fn lacks_feature(self) -> Option<&'static str> {
        self.compiled().err().map(|_| self.as_str())
    }
}

impl Address {
    #[doc(hidden)]
    #[deprecated(note = "use `str::parse`")]
    pub fn parse(text: &str) -> Result<Self, String> {
        text.parse::<Self>().map_err(|error| error.to_string())
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use super::*;

    #[test]
    fn former_names_mean_the_same() {
        assert!(StoreKind::built().eq(StoreKind::all_compiled()));
        assert!(TransportKind::built().eq(TransportKind::all_compiled()));
        assert_eq!(StoreKind::Memory.lacks_feature(), None);
        let lacks = (!cfg!(feature = "tls")).then_some("tls");
        assert_eq!(TransportKind::TcpTls.lacks_feature(), lacks);
        assert_eq!("tcp+tls".parse::<TransportKind>(), "tls".parse());
        assert_eq!(Address::parse("a:1").unwrap().as_str(), "a:1");
    }
}
