//! Line charts as SVG, with a logarithmic scale.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use indexmap::IndexMap;
use plotters::prelude::*;
use raft_admin::terminal::thousands;

use super::figures::{Spread, short};

/// The lines of a chart by their names. Each has the values at some horizontal positions.
pub(super) type Series = IndexMap<&'static str, BTreeMap<u64, Spread>>;

/// A chart with its caption and legend, as HTML. `None` if there are too few positions for one.
pub(super) fn chart(title: &str, series: &Series) -> Option<String> {
    let ticks: BTreeSet<u64> = series.values().flat_map(BTreeMap::keys).copied().collect();
    if ticks.len() < 3 {
        return None;
    }
    let mut svg = String::new();
    if let Err(error) = draw(&mut svg, &Vec::from_iter(ticks), series) {
        svg = escape(&format!("cannot draw this chart: {error}"));
    }
    let legend = series.keys().zip(COLOURS.iter().cycle());
    let legend = legend.map(|(name, RGBColor(red, green, blue))| {
        format!(r#" <b style="color: rgb({red} {green} {blue})">{name}</b>"#)
    });
    let (title, legend) = (escape(title), legend.collect::<String>());
    Some(format!(
        "<figure><figcaption>{title}{legend}</figcaption>{svg}</figure>"
    ))
}

/// Draws a line through the medians of each series, and a bar from each minimum to its maximum.
fn draw(svg: &mut String, ticks: &[u64], series: &Series) -> Result<(), Box<dyn Error>> {
    let spreads = series.values().flat_map(BTreeMap::values);
    let ends = spreads.flat_map(|spread| [spread.min, spread.max]);
    // A logarithmic scale has no zero.
    let Spread { min, max, .. } = Spread::of(ends.map(|end| end.max(VALUE_MIN)));
    let range = min / 2.0..max * 2.0;

    // Left to itself, plotters labels only powers of ten, of which a narrow range has none.
    let factors: &[f64] = if max / min < 100.0 {
        &[1.0, 2.0, 3.0, 5.0]
    } else {
        &[1.0]
    };
    let labels = (-2..12).flat_map(|power| factors.iter().map(move |it| it * 10_f64.powi(power)));
    let labels = labels.filter(|label| range.contains(label)).collect();
    let vertical = LogCoord::from(range.log_scale()).with_key_points(labels);

    let area = SVGBackend::with_string(svg, (560, 280)).into_drawing_area();
    let mut chart = ChartBuilder::on(&area)
        .margin_top(12)
        .margin_right(24)
        .x_label_area_size(28)
        .y_label_area_size(76)
        .build_cartesian_2d(0..ticks.len() - 1, vertical)?;
    chart
        .configure_mesh()
        .disable_x_mesh()
        // Hidden rather than absent: plotters overflows if it is asked for none.
        .max_light_lines(1)
        .light_line_style(TRANSPARENT)
        .bold_line_style(GREY.mix(0.25))
        .axis_style(GREY)
        .label_style(("sans-serif", 15, &GREY))
        .x_labels(ticks.len().min(LABELS_MAX))
        .x_label_formatter(&|at| ticks.get(*at).copied().map(thousands).unwrap_or_default())
        .y_label_formatter(&|value| short(*value))
        .draw()?;

    for (points, colour) in series.values().zip(COLOURS.iter().cycle()) {
        let at = |tick, value: f64| (ticks.partition_point(|it| it < tick), value.max(VALUE_MIN));
        let medians: Vec<_> = points.iter().map(|(x, y)| at(x, y.median)).collect();
        let bars = points.iter().map(|(x, y)| [at(x, y.min), at(x, y.max)]);
        chart.draw_series(bars.map(|bar| PathElement::new(bar, colour)))?;
        chart.draw_series(
            medians
                .iter()
                .map(|at| Circle::new(*at, 3, colour.filled())),
        )?;
        chart.draw_series([PathElement::new(medians, colour.stroke_width(2))])?;
    }

    Ok(area.present()?)
}

/// Text for HTML.
pub(super) fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}

/// More labels on the horizontal axis would overlap.
const LABELS_MAX: usize = 12;
const VALUE_MIN: f64 = 0.01;
const GREY: RGBColor = RGBColor(124, 134, 148);
/// Readable on the light and on the dark background.
const COLOURS: [RGBColor; 8] = [
    RGBColor(47, 127, 224),
    RGBColor(214, 104, 26),
    RGBColor(154, 107, 191),
    RGBColor(26, 153, 112),
    RGBColor(212, 71, 138),
    RGBColor(156, 134, 10),
    RGBColor(58, 150, 176),
    GREY,
];

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(values: &[f64]) -> Option<String> {
        let points = (1..).zip(values.iter().map(|value| Spread::of([*value])));
        chart("a < b", &[("ours", points.collect())].into())
    }

    #[test]
    fn larger_values_are_higher_and_all_are_inside() {
        let html = drawn(&[0.0, 3.0, 900.0, 41_000.0]).unwrap();
        let height = |rest: &str| rest.split('"').next().unwrap().parse().unwrap();
        let heights: Vec<u32> = html.split(" cy=\"").skip(1).map(height).collect();
        assert_eq!(heights.len(), 4, "{html}");
        assert!(
            heights.is_sorted_by(|a, b| a > b) && heights[0] < 280,
            "{heights:?}"
        );
        assert!(
            html.contains("a &lt; b") && html.contains(">ours<"),
            "{html}"
        );
    }

    #[test]
    fn every_range_has_some_labels() {
        for factor in [1.0, 1.5, 4.0, 80.0, 1e5] {
            let html = drawn(&[700.0, 700.0, 700.0 * factor]).unwrap();
            let labels = html.matches("<text").count();
            assert!(labels >= 3 + 2, "{factor}: {html}");
        }
    }

    #[test]
    fn two_positions_make_no_chart() {
        assert_eq!(drawn(&[1.0, 2.0]), None);
    }
}
