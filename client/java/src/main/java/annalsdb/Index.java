package annalsdb;

/** A sort order of datoms. */
public enum Index { EAVT, AEVT, AVET, VAET }
