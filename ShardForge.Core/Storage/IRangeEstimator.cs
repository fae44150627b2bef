namespace ShardForge.Storage;

/// <summary>An engine that can estimate the size of a key range without reading all of it.</summary>
internal interface IRangeEstimator
{
    /// <param name="range">A range with an end.</param>
    RangeEstimate Estimate(KeyRange range);
}

/// <summary>The stored bytes and entries of a key range. <paramref name="EntriesRead"/> is what the estimate has cost.</summary>
internal readonly record struct RangeEstimate(long Bytes, long Entries, long EntriesRead)
{
    public static RangeEstimate operator +(RangeEstimate left, RangeEstimate right) =>
        new(left.Bytes + right.Bytes, left.Entries + right.Entries, left.EntriesRead + right.EntriesRead);
}
