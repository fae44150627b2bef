using ShardForge.Backup.Catalog;

namespace ShardForge.Backup.Restore;

/// <summary>The backups and archive segments to apply, in order, to restore one timestamp. Finding a plan does no I/O.</summary>
/// <remarks><code>
/// full ─► incremental ─► incremental ─► archived changes up to the target
/// </code>
/// A timestamp is restorable if it is that of a backup, or if the archive has every change between a backup and it.
/// </remarks>
/// <param name="Target">The timestamp to restore.</param>
/// <param name="Backups">A full backup and the incremental backups after it.</param>
/// <param name="Spans">The archive segments, in timestamp order.</param>
internal sealed record RestorePlan(Timestamp Target, IReadOnlyList<BackupManifest> Backups, IReadOnlyList<ArchiveSpan> Spans)
{
    /// <summary>Finds the plan for a target.</summary>
    /// <param name="chain">The chain's name, for error messages.</param>
    /// <param name="backups">The chain's backups, oldest first.</param>
    /// <param name="spans">The archive segments, ordered by their start.</param>
    /// <param name="target">The target, or null for the newest restorable timestamp.</param>
    /// <param name="last">The backup that must be the plan's last, or null for any.</param>
    /// <exception cref="HistoryGoneException">The target is not restorable. The message names the nearest times that are.</exception>
    public static RestorePlan Find(string chain, IReadOnlyList<BackupManifest> backups, ArchiveSpan[] spans, RestoreTarget? target,
        string? last = null)
    {
        List<RestorePlan> reachable = [];
        foreach (BackupManifest backup in backups)
        {
            if ((last is not null && backup.Name != last) || ReadableChain.StepsTo(backups, backup) is not { } steps)
                continue;
            Timestamp at = new(backup.Timestamp);
            List<ArchiveSpan> covered = Cover(spans, backup, target?.Last ?? Timestamp.Max);
            Timestamp until = covered.Count == 0 ? at : Timestamp.Later(at, new Timestamp(covered[^1].UpTo));
            if (target is not { } wanted)
                reachable.Add(new RestorePlan(until, steps, covered));
            else if (at <= wanted.Last && until >= wanted.First)
                reachable.Add(new RestorePlan(Timestamp.Earlier(until, wanted.Last), steps, covered));
        }

        // Among several plans, choose the one with the least archive to replay.
        return reachable.MaxBy(static plan => (plan.Target.Value, plan.Backups[^1].Timestamp)) ?? throw NotReachable(
            chain, backups, spans, target);
    }

    // Returns the segments that cover the time after the backup without a gap, up to the target or as far as possible. Segments from two
    // lease holders may overlap. Those of another cluster, such as one restored from this chain, are ignored.
    private static List<ArchiveSpan> Cover(ArchiveSpan[] spans, BackupManifest from, Timestamp wanted)
    {
        List<ArchiveSpan> covered = [];
        ulong reached = from.Timestamp;
        for (int i = 0; reached < wanted.Value;)
        {
            ArchiveSpan? furthest = null;
            for (; i < spans.Length && spans[i].After <= reached; i++)
            {
                if (spans[i].UpTo > (furthest?.UpTo ?? reached) && spans[i].IsOf(from.Cluster))
                    furthest = spans[i];
            }

            if (furthest is null)
                break;
            covered.Add(furthest);
            reached = furthest.UpTo;
        }

        return covered;
    }

    private static Exception NotReachable(string chain, IReadOnlyList<BackupManifest> backups, ArchiveSpan[] spans, RestoreTarget? target)
    {
        if (backups.Count == 0)
        {
            return new ConfigurationException("Chain", $"The store has no backup of the chain '{chain}'. Nothing was restored. Check the "
                + "store's path or address, and list its chains with shardforge backup list or Backups.ListAsync.");
        }

        if (target is not { } wanted)
            return new CorruptionException(chain, 0, "it has only incremental backups whose full backup is gone.");
        List<Timestamp> ends = [];
        foreach (BackupManifest backup in backups)
        {
            if (ReadableChain.StepsTo(backups, backup) is null)
                continue;
            ends.Add(new Timestamp(backup.Timestamp));
            if (Cover(spans, backup, Timestamp.Max) is { Count: > 0 } covered)
                ends.Add(new Timestamp(covered[^1].UpTo));
        }

        string before = Describe(ends.Where(end => end < wanted.First), static all => all.Max(static it => it.Value)), after = Describe(
            ends.Where(end => end > wanted.Last), static all => all.Min(static it => it.Value));
        return new HistoryGoneException(
            $"{wanted.Last.Time:O} cannot be restored from the chain '{chain}': no backup has that time, and no archive has all "
                + $"changes up to it. Nearest before: {before}; nearest after: {after}. Nothing was restored.");

        static string Describe(IEnumerable<Timestamp> ends, Func<IEnumerable<Timestamp>, ulong> choose) =>
            ends.Any() ? $"{new Timestamp(choose(ends)).Time:O}" : "none";
    }
}

/// <summary>The target of a restore. A wall-clock time matches any timestamp in its millisecond, preferably the last.</summary>
/// <param name="First">The earliest acceptable timestamp.</param>
/// <param name="Last">The latest acceptable timestamp.</param>
internal readonly record struct RestoreTarget(Timestamp First, Timestamp Last)
{
    public static RestoreTarget Of(DateTimeOffset time)
    {
        ulong milliseconds = (ulong)Math.Max(0, time.ToUnixTimeMilliseconds());
        return new(new Timestamp(milliseconds << Timestamp.CounterBits), new Timestamp(((milliseconds + 1) << Timestamp.CounterBits) - 1));
    }
}
