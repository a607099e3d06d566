//! Line charts as SVG, with a logarithmic scale.

use std::fmt::{self, Write as _};

use super::figures::{Spread, short};

/// A chart of one figure. Its colours come from the page's style sheet.
pub(super) struct Chart {
    pub(super) title: String,
    /// The labels below the horizontal axis.
    pub(super) ticks: Vec<String>,
    pub(super) series: Vec<Series>,
}

/// One line of a chart.
pub(super) struct Series {
    pub(super) name: String,
    /// The number of its colour.
    pub(super) colour: usize,
    /// A value for each tick, if there is one.
    pub(super) points: Vec<Option<Spread>>,
}

/// The vertical axis: powers of ten, and steps between them if there are only few.
struct Scale {
    /// The decimal logarithms of its ends.
    from: f64,
    to: f64,
}

impl fmt::Display for Chart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = self.series.iter().flat_map(|series| &series.points);
        let scale = Scale::around(values.flatten());
        let title = escape(&self.title);
        write!(
            f,
            r#"<figure><figcaption>{title}</figcaption><svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{title}">"#
        )?;
        for value in scale.steps() {
            let y = scale.y(value);
            let label = label(value);
            write!(
                f,
                r#"<line class="grid" x1="{LEFT}" x2="{right}" y1="{y:.1}" y2="{y:.1}"/><text x="{text:.1}" y="{below:.1}" text-anchor="end">{label}</text>"#,
                right = WIDTH - RIGHT,
                text = LEFT - 8.0,
                below = y + 4.0,
            )?;
        }
        for (at, tick) in self.ticks.iter().enumerate() {
            let (x, y) = (self.x(at), HEIGHT - 10.0);
            let tick = escape(tick);
            write!(
                f,
                r#"<text x="{x:.1}" y="{y}" text-anchor="middle">{tick}</text>"#
            )?;
        }
        for series in &self.series {
            self.line(f, series, &scale)?;
        }
        self.names(f, &scale)?;
        f.write_str("</svg></figure>")
    }
}

impl Chart {
    fn x(&self, at: usize) -> f64 {
        let gaps = self.ticks.len().saturating_sub(1).max(1) as f64;
        let inset = 16.0;
        let width = WIDTH - LEFT - RIGHT - 2.0 * inset;
        LEFT + inset + width * at as f64 / gaps
    }

    /// The line through the medians, and the spread at each of them.
    fn line(&self, f: &mut fmt::Formatter<'_>, series: &Series, scale: &Scale) -> fmt::Result {
        let points = series.points.iter().enumerate();
        let points = points.filter_map(|(at, spread)| Some((self.x(at), (*spread)?)));
        let (mut path, mut marks) = (String::new(), String::new());
        for (x, spread) in points {
            let y = scale.y(spread.median);
            let (top, bottom) = (scale.y(spread.max), scale.y(spread.min));
            write!(path, "{x:.1},{y:.1} ")?;
            write!(
                marks,
                r#"<line x1="{x:.1}" x2="{x:.1}" y1="{top:.1}" y2="{bottom:.1}"/><circle cx="{x:.1}" cy="{y:.1}" r="3.5"><title>{name}: {median} ({min} to {max})</title></circle>"#,
                name = escape(&series.name),
                median = short(spread.median),
                min = short(spread.min),
                max = short(spread.max),
            )?;
        }
        let (colour, path) = (series.colour, path.trim_end());
        write!(
            f,
            r#"<g class="c{colour}"><polyline points="{path}"/>{marks}</g>"#
        )
    }

    /// The name of each series at the end of its line, so far apart that all can be read.
    fn names(&self, f: &mut fmt::Formatter<'_>, scale: &Scale) -> fmt::Result {
        let ends = self.series.iter().filter_map(|series| {
            let last = series.points.iter().flatten().last()?;
            Some((scale.y(last.median), series))
        });
        let mut ends: Vec<(f64, &Series)> = ends.collect();
        ends.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        // Names that are pushed down must not leave the chart.
        let needed = LINE_HEIGHT * ends.len().saturating_sub(1) as f64;
        let mut free = f64::NEG_INFINITY;
        for (at, (y, series)) in ends.iter().enumerate() {
            let lowest = HEIGHT - BOTTOM - needed + LINE_HEIGHT * at as f64;
            let y = y.min(lowest).max(free);
            free = y + LINE_HEIGHT;
            let (x, below) = (WIDTH - RIGHT + 8.0, y + 4.0);
            let (colour, name) = (series.colour, escape(&series.name));
            write!(
                f,
                r#"<text class="c{colour} name" x="{x}" y="{below:.1}">{name}</text>"#
            )?;
        }
        Ok(())
    }
}

impl Scale {
    fn around<'a>(values: impl Iterator<Item = &'a Spread>) -> Self {
        let ends = values.flat_map(|spread| [spread.min, spread.max]);
        let ends = ends.filter(|value| *value > 0.0).map(f64::log10);
        let (from, to) = ends.fold((f64::INFINITY, f64::NEG_INFINITY), |(from, to), end| {
            (from.min(end), to.max(end))
        });
        match from.is_finite() {
            // A little room on both sides, and at least a factor of two.
            true => Self {
                from: from - 0.08,
                to: to.max(from + 0.3) + 0.08,
            },
            false => Self { from: 0.0, to: 1.0 },
        }
    }

    fn y(&self, value: f64) -> f64 {
        let logarithm = value
            .max(f64::MIN_POSITIVE)
            .log10()
            .clamp(self.from, self.to);
        let share = (logarithm - self.from) / (self.to - self.from);
        HEIGHT - BOTTOM - share * (HEIGHT - TOP - BOTTOM)
    }

    /// The labelled values.
    fn steps(&self) -> Vec<f64> {
        let within = |value: &f64| (self.from..=self.to).contains(&value.log10());
        let steps = |factors: &[f64]| -> Vec<f64> {
            let values = POWERS.flat_map(|power| {
                let power = 10_f64.powi(power);
                factors.iter().map(move |factor| factor * power)
            });
            values.filter(within).collect()
        };
        let factors: [&[f64]; 3] = [&[1.0], &[1.0, 3.0], &[1.0, 2.0, 5.0]];
        let enough = factors
            .into_iter()
            .map(steps)
            .find(|steps| steps.len() >= 3);
        enough.unwrap_or_else(|| steps(&[1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, 8.0]))
    }
}

/// A value without needless zeros.
fn label(value: f64) -> String {
    let text = short(value);
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    }
}

/// Text for HTML.
pub(super) fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}

/// The powers of ten that a scale can have.
const POWERS: std::ops::RangeInclusive<i32> = -4..=12;
const WIDTH: f64 = 560.0;
const HEIGHT: f64 = 280.0;
const LEFT: f64 = 76.0;
const RIGHT: f64 = 152.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 34.0;
const LINE_HEIGHT: f64 = 15.0;

#[cfg(test)]
mod tests {
    use super::*;

    fn spread(median: f64) -> Spread {
        Spread::of([median])
    }

    #[test]
    fn larger_values_are_higher_and_all_are_inside() {
        let values = [spread(3.0), spread(900.0), spread(41_000.0)];
        let scale = Scale::around(values.iter());
        let heights = values.map(|value| scale.y(value.median));
        assert!(heights.is_sorted_by(|a, b| a > b), "{heights:?}");
        let inside = TOP..=HEIGHT - BOTTOM;
        assert!(heights.iter().all(|y| inside.contains(y)), "{heights:?}");
    }

    #[test]
    fn every_range_has_some_labels() {
        for factor in [1.0, 1.5, 4.0, 80.0, 1e5] {
            let values = [spread(700.0), spread(700.0 * factor)];
            let steps = Scale::around(values.iter()).steps();
            assert!((2..=9).contains(&steps.len()), "{factor}: {steps:?}");
        }
    }

    #[test]
    fn a_chart_without_values_is_drawn() {
        let chart = Chart {
            title: "a < b".into(),
            ticks: Vec::new(),
            series: Vec::new(),
        };
        assert!(chart.to_string().contains("a &lt; b"));
    }
}
