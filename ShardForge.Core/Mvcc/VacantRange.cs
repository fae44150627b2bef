using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;

namespace ShardForge.Mvcc;

/// <summary>A range of engine keys that a scan can skip, because the newest version of every key is a tombstone or has expired.</summary>
/// <param name="Start">The first engine key. Having no timestamp suffix, it sorts before all versions of its user key.</param>
/// <param name="End">The exclusive end, in the same form as <paramref name="Start"/>.</param>
/// <param name="Since">The timestamp of the latest delete or expiry in the range. Only reads at or above it may skip the range.</param>
/// <param name="KeyCount">The approximate number of user keys in the range.</param>
internal sealed record VacantRange(byte[] Start, byte[] End, Timestamp Since, int KeyCount)
{
    /// <summary>Whether the engine has been asked to garbage-collect the range.</summary>
    public bool IsCollected { get; init; }

    public bool Contains(ReadOnlySpan<byte> engineKey) => engineKey.SequenceCompareTo(Start) >= 0 && engineKey.SequenceCompareTo(End) < 0;

    public bool Touches(VacantRange next) => End.AsSpan().SequenceEqual(next.Start);

    /// <summary>
    /// Returns the index of the last range that starts at or before a key, or -1. The ranges must be disjoint and sorted.
    /// </summary>
    public static int FindStartingBefore(ReadOnlySpan<VacantRange> ranges, ReadOnlySpan<byte> engineKey) =>
        SortedSpan.CountBefore(ranges, engineKey, static (range, key) => key.SequenceCompareTo(range.Start) >= 0) - 1;

    /// <summary>Finds how far a scan may jump from an engine key: past the vacant range around it, and past all adjacent ones.</summary>
    /// <param name="ranges">The vacant ranges, disjoint and sorted.</param>
    /// <param name="engineKey">The scan's position.</param>
    /// <param name="readAt">The scan's read timestamp.</param>
    /// <param name="reverse">Whether the scan goes from the last key to the first.</param>
    /// <param name="bound">The key to continue at: inclusive for a forward scan, exclusive for a reverse scan.</param>
    /// <returns>False if the key is in no range that is vacant at the read timestamp.</returns>
    public static bool TrySkip(
        ReadOnlySpan<VacantRange> ranges, ReadOnlySpan<byte> engineKey, Timestamp readAt, bool reverse,
        [NotNullWhen(true)] out byte[]? bound)
    {
        bound = null;
        int at = FindStartingBefore(ranges, engineKey);
        if (at < 0 || !ranges[at].Contains(engineKey) || ranges[at].Since > readAt)
            return false;
        int step = reverse ? -1 : 1;
        while ((uint)(at + step) < (uint)ranges.Length && ranges[at + step].Since <= readAt
            && (reverse ? ranges[at - 1].Touches(ranges[at]) : ranges[at].Touches(ranges[at + 1])))
            at += step;
        bound = reverse ? ranges[at].Start : ranges[at].End;
        return true;
    }
}
