using ShardForge.Backup.Catalog;

namespace ShardForge.Backup.Produce;

/// <summary>Tracks which key ranges a backup has, and as of which timestamp, so that it can resume after an interruption.</summary>
/// <remarks><code>
/// started at 100, interrupted after k5:    (start … k5] as of 100      (k5 … end) nothing
/// resumed at 200:                          reads the changes from 100 to 200 in the first range, and all of the second
/// </code>
/// The finished backup is therefore consistent as of the last call's timestamp. An incremental backup starts with all ranges as of its
/// base. The type does no I/O.
/// </remarks>
/// <param name="Parts">The disjoint ranges, in the order in which they are read.</param>
internal sealed record Coverage(IReadOnlyList<CoveredPart> Parts)
{
    /// <summary>
    /// Returns the initial coverage. <paramref name="follows"/> is the timestamp of the base backup, or null for a full backup.
    /// </summary>
    public static Coverage Begin(KeyRange asked, ulong? follows) =>
        new(
            [.. BackupRanges.Of(asked).Select(range => new CoveredPart(
                range.Start.ToArray(), range.HasEnd ? range.End.ToArray() : null, follows))]);

    /// <summary>Returns the ranges that must still be read to bring the whole backup to a timestamp.</summary>
    public IEnumerable<CoveredPart> LeftAt(Timestamp moment) => Parts.Where(part => part.UpTo != moment.Value);

    /// <summary>Returns the coverage after all keys up to and including <paramref name="last"/> were stored as of a timestamp.</summary>
    public Coverage Through(byte[] last, Timestamp moment)
    {
        List<CoveredPart> parts = [];
        int at = 0;
        for (; at < Parts.Count && !Parts[at].Range.ContainsOfNamespace(last); at++)
            parts.Add(Parts[at] with { UpTo = moment.Value });
        if (at == Parts.Count)
            throw new ArgumentException($"No part of the backup has the key that starts {ByteOrder.Show(last)}.", nameof(last));
        byte[] behind = [.. last, 0];
        parts.Add(new CoveredPart(Parts[at].Start, behind, moment.Value));
        parts.Add(Parts[at] with { Start = behind });
        parts.AddRange(Parts.Skip(at + 1));
        return new Coverage(parts);
    }
}
