package io.tenure.bench;

/** A system that a {@link Table} compares. */
interface Column {
    String title();
}
