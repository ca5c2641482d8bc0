//! Reads a page of metrics.

/// The sum of the samples whose name and labels contain the text.
pub(crate) fn sum(page: &str, text: &str) -> f64 {
    let samples = page.lines().filter(|line| !line.starts_with('#') && line.contains(text));
    let values = samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    values.reduce(|sum, value| sum + value).unwrap_or_else(|| panic!("there is no metric {text}"))
}
