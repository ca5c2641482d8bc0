//! The chart of the page, as SVG: Tenure's CPU time as a share of etcd's. It has no background, and colours of medium brightness, so that
//! it is readable on light and dark pages.

pub struct Group {
    pub title: &'static str,
    /// Labels and ratios.
    pub bars: Vec<(&'static str, f64)>,
}

const WIDTH: f64 = 800.0;
const BARS_LEFT: f64 = 370.0;
/// Leaves room for the value after the longest bar.
const BARS_WIDTH: f64 = 380.0;
const VALUE_WIDTH: f64 = 38.0;
const HEADER_HEIGHT: f64 = 44.0;
const ROW_HEIGHT: f64 = 22.0;
const GROUP_GAP: f64 = 10.0;

const TEXT: &str = "#757d88";
const BELOW_ETCD: &str = "#2f81d6";
const ABOVE_ETCD: &str = "#d9730d";

pub const TITLE: &str = "CPU time of Tenure per operation, as a share of etcd's";

pub fn svg(groups: &[Group]) -> String {
    let ratios = groups.iter().flat_map(|group| &group.bars).map(|(_, ratio)| *ratio);
    let etcd_width = BARS_WIDTH / ratios.fold(1.0, f64::max);
    let mut shapes = String::new();
    let mut y = HEADER_HEIGHT - GROUP_GAP;
    for group in groups.iter().filter(|group| !group.bars.is_empty()) {
        y += GROUP_GAP + ROW_HEIGHT;
        shapes += &text(BARS_LEFT - 10.0, y, r#" text-anchor="end" font-weight="bold""#, group.title);
        for (label, ratio) in &group.bars {
            y += ROW_HEIGHT;
            let top = y - 12.0;
            let width = ratio * etcd_width;
            let colour = if *ratio > 1.0 { ABOVE_ETCD } else { BELOW_ETCD };
            shapes += &text(BARS_LEFT - 10.0, y, r#" text-anchor="end""#, label);
            shapes += &format!(
                "<rect x=\"{BARS_LEFT}\" y=\"{top}\" width=\"{width:.1}\" height=\"15\" fill=\"{colour}\"/>\n"
            );
            // A value that would cross etcd's line stands behind it.
            let end = if width + VALUE_WIDTH > etcd_width { width.max(etcd_width) } else { width };
            shapes += &text(BARS_LEFT + end + 6.0, y, "", &format!("{ratio:.2}"));
        }
    }
    let etcd_x = BARS_LEFT + etcd_width;
    let height = y + 14.0;
    let title = text(WIDTH / 2.0, 20.0, r#" text-anchor="middle" font-size="15" font-weight="bold""#, TITLE);
    let etcd = text(etcd_x, HEADER_HEIGHT + 10.0, r#" text-anchor="middle""#, "etcd = 1");
    let line_top = HEADER_HEIGHT + 18.0;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\" \
         role=\"img\" font-family=\"sans-serif\" font-size=\"13\" fill=\"{TEXT}\">\n<title>{TITLE}</title>\n{title}{etcd}\
         <path d=\"M{etcd_x:.1} {line_top}V{height}\" stroke=\"{TEXT}\" stroke-dasharray=\"4 3\"/>\n{shapes}</svg>\n"
    )
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x=\"{x:.1}\" y=\"{y}\"{attributes}>{content}</text>\n")
}
