namespace ShardForge.Tests.Simulation;

/// <summary>A key with the number of the write whose value it had, or with zero if it was absent.</summary>
internal readonly record struct Seen(string Key, int Write)
{
    public override string ToString() => Write == 0 ? $"{Key} absent" : $"{Key} = #{Write}";
}

/// <summary>A call that writes. It puts at least one key, and every value that it puts begins with its number.</summary>
internal sealed record VersionWrite(int Number, string Client, string[] Puts, string[] Deletes)
{
    public TimeSpan Begun { get; } = Scheduler.Now;

    public SimulatedProcess Process { get; } = Scheduler.Current.Process;

    public TimeSpan Ended { get; set; } = TimeSpan.MaxValue;

    public Outcome Outcome { get; set; }

    /// <summary>The commit timestamp, once the call, a feed or the log has told it.</summary>
    public ulong? Commit { get; set; }

    /// <summary>The reads that must still hold at the commit.</summary>
    public Seen[] Validated { get; init; } = [];

    public override string ToString() =>
        $"#{Number} by {Client} (from {Begun.TotalSeconds:F6} s, puts [{string.Join(' ', Puts)}], deletes [{string.Join(' ', Deletes)}], "
        + $"{Outcome}{(Ended == TimeSpan.MaxValue ? "" : $" at {Ended.TotalSeconds:F6} s")}, timestamp {Commit})";
}

/// <summary>Checks reads, commits and feeds against the order of commit timestamps, and that order against real time.</summary>
/// <remarks>
/// <code>
/// a read at a timestamp      sees the last version at or below it
/// a read of the newest       sees one snapshot, which is not below what was known when it began
/// a commit                   is above what was known when it began, and its validated reads hold just before it
/// a write that was given up  is below its process's later writes of the same keys, if it commits at all (R115)
/// a feed                     has every commit between its two positions, whole and once
/// </code>
/// The timestamp of a write is unknown for as long as it has only locks. Every rule gives it the benefit of the doubt.
/// </remarks>
internal sealed class VersionHistory
{
    private readonly List<VersionWrite> _writes = [];
    private readonly List<Read> _reads = [];
    private readonly List<Watch> _watches = [];
    private readonly List<(TimeSpan Begun, TimeSpan Ended, ulong Timestamp, string Client)> _snapshots = [];
    private ILookup<string, VersionWrite> _versions = null!, _undatedDeletes = null!;

    public VersionWrite Add(Client client, string[] puts, string[] deletes, Seen[] validated)
    {
        _writes.Add(new(_writes.Count + 1, client.Name, puts, deletes) { Validated = validated });
        return _writes[^1];
    }

    public void Date(int number, Timestamp commit)
    {
        VersionWrite write = _writes[number - 1];
        if ((write.Commit ??= commit.Value) != commit.Value)
            Report.Fail($"The write {write} has also committed at {commit.Value}.");
    }

    /// <summary>Records a timestamp that a call has just taken for a new snapshot.</summary>
    public void Took(string client, TimeSpan begun, Timestamp snapshot) => _snapshots.Add((begun, Scheduler.Now, snapshot.Value, client));

    /// <summary>Records a read that has just ended, at a timestamp if that is known.</summary>
    public void Saw(string client, TimeSpan begun, Seen[] seen, Timestamp? at = null, TimeSpan? staleness = null) =>
        _reads.Add(new(client, begun, Scheduler.Now, seen, at?.Value, staleness));

    /// <summary>Begins to record a feed, and returns what takes its sets.</summary>
    public Action<Timestamp, Seen[]> Follow(string client, Timestamp from)
    {
        Watch watch = new(client, from.Value) { To = from.Value };
        _watches.Add(watch);
        return (position, changes) =>
        {
            if (position.Value <= watch.To && changes.Length > 0)
                Report.Fail($"The feed of {client} delivers changes at {position.Value} after it had reached {watch.To}.");
            watch.To = Math.Max(watch.To, position.Value);
            foreach (VersionWrite write in changes.Where(static each => each.Write > 0).Select(each => _writes[each.Write - 1]).Distinct())
            {
                Date(write.Number, position);
                watch.Delivered.Add(write.Number);
                if (write.Puts.Any(key => !changes.Contains(new(key, write.Number))))
                    Report.Fail($"The feed of {client} delivers only a part of {write}: {string.Join(", ", changes)}.");
            }
        };
    }

    /// <param name="isComplete">Whether one feed has covered the whole run, so that a write without a timestamp has not committed.</param>
    public void Check(bool isComplete)
    {
        VersionWrite[] dated = [.. _writes.Where(static each => each.Commit is not null).OrderBy(static each => each.Commit)];
        _versions = ByKey(dated, static each => each.Puts.Concat(each.Deletes));
        _undatedDeletes = ByKey(_writes.Where(each => each.Commit is null && !IsVoid(each)), static each => each.Deletes);

        // A timestamp of the oracle is below every later commit. A commit may have the oracle's next, so a later one can equal it.
        Floor acknowledged =
            new(dated.Where(static each => each.Outcome == Outcome.Done).Select(static each => (each.Ended, each.Commit!.Value)));
        Floor issued = new(_snapshots.Select(static each => (each.Ended, each.Timestamp)));
        Floor observed =
            new(_reads.Select(read => (read.Ended, read.Seen.Max(each => each.Write > 0 ? _writes[each.Write - 1].Commit : 0) ?? 0)));
        foreach ((TimeSpan begun, _, ulong timestamp, string client) in _snapshots)
        {
            if (timestamp < Math.Max(acknowledged.Before(begun), Known(begun)))
                Report.Fail($"At {begun.TotalSeconds:F6} s, {client} asks for a snapshot and gets {timestamp}, which is already past.");
        }

        foreach (VersionWrite write in _writes)
        {
            if (write.Commit is not { } commit)
            {
                if (isComplete && write.Outcome == Outcome.Done)
                    Report.Fail($"The acknowledged write {write} is lost.");
            }
            else if (write.Outcome == Outcome.NotDone)
            {
                Report.Fail($"The refused write {write} has committed.");
            }
            else if (commit <= Known(write.Begun))
            {
                Report.Fail($"The write {write} has committed in the past, because {Known(write.Begun)} was known before it began.");
            }
            else if (Array.Find(write.Validated, seen => FirstMoment(seen, commit - 1) != commit - 1) is { Key: not null } stale)
            {
                Report.Fail($"The write {write} has committed although its read {stale} no longer held. {Explain([stale], commit)}");
            }
            else if (write.Outcome == Outcome.Unknown && write.Puts.Concat(write.Deletes).SelectMany(key => _versions[key])
                .FirstOrDefault(each => each.Process == write.Process && each.Begun > write.Ended && each.Commit < commit
                    && each.Outcome == Outcome.Done) is { } later)
            {
                Report.Fail($"The abandoned write {write} has overwritten the later write {later}.");
            }
            else if (_watches.Find(each => each.From < commit && commit <= each.To && !each.Delivered.Contains(write.Number)) is { } watch)
            {
                Report.Fail($"The feed of {watch.Client} from {watch.From} to {watch.To} has missed {write}.");
            }
        }

        foreach (Read read in _reads)
        {
            if (Array.Find(read.Seen, seen => seen.Write > 0 && IsVoid(_writes[seen.Write - 1])) is { Key: not null } dirty)
                Report.Fail($"{read} includes a write that has not committed: {_writes[dirty.Write - 1]}.");

            // The bound of a stale read is measured on clocks that drift.
            TimeSpan asOf = read.Begun - ((read.Staleness * 1.1) ?? TimeSpan.Zero);
            ulong least = read.At ?? Math.Max(read.Staleness is null ? Known(asOf) : 0, read.Seen.Max(seen => _versions[seen.Key]
                .LastOrDefault(each => each.Outcome == Outcome.Done && each.Ended < asOf)?.Commit) ?? 0);
            ulong? first = FirstMoment(read.Seen, least);
            if (first is null || (read.At is not null && first != least))
                Report.Fail($"{read} is not a snapshot at {least}{(read.At is null ? " or later" : "")}. {Explain(read.Seen, least)}");
        }

        bool IsVoid(VersionWrite write) => write.Outcome == Outcome.NotDone || (isComplete && write.Commit is null);

        ulong Known(TimeSpan time) => Math.Max(issued.Before(time) + 1, Math.Max(acknowledged.Before(time), observed.Before(time))) - 1;
    }

    private static ILookup<string, VersionWrite> ByKey(IEnumerable<VersionWrite> writes, Func<VersionWrite, IEnumerable<string>> keys) =>
        writes.SelectMany(keys, static (write, key) => (write, key)).ToLookup(static each => each.key, static each => each.write);

    /// <summary>
    /// Returns the first timestamp from a given one at which all keys can have had these values, or null if there is none.
    /// </summary>
    private ulong? FirstMoment(Seen[] all, ulong from)
    {
        foreach (Seen seen in all)
        {
            if (FirstMoment(seen, from) is var first && first != from)
                return first is null ? null : FirstMoment(all, first.Value);
        }

        return from;
    }

    private ulong? FirstMoment(Seen seen, ulong from)
    {
        if (seen.Write > 0 ? _writes[seen.Write - 1].Commit is null : _undatedDeletes.Contains(seen.Key))
            return from;
        int current = 0;
        foreach (VersionWrite version in _versions[seen.Key])
        {
            if (version.Commit > from && current == seen.Write)
                return from;
            (current, from) = (version.Puts.Contains(seen.Key) ? version.Number : 0, Math.Max(from, version.Commit!.Value));
        }

        return current == seen.Write ? from : null;
    }

    private string Explain(Seen[] all, ulong at) => "The writes that matter:" + string.Concat(all
        .SelectMany(seen =>
            new[] { seen.Write > 0 ? _writes[seen.Write - 1] : null, _versions[seen.Key].LastOrDefault(each => each.Commit <= at) })
        .OfType<VersionWrite>().Distinct().OrderBy(static each => each.Commit).Select(static each => $"\n  {each}"));

    private sealed record Read(string Client, TimeSpan Begun, TimeSpan Ended, Seen[] Seen, ulong? At, TimeSpan? Staleness)
    {
        public override string ToString() => $"The {(Staleness is null ? "" : "stale ")}read by {Client} from {Begun.TotalSeconds:F6} s "
            + $"to {Ended.TotalSeconds:F6} s ({string.Join(", ", Seen)})";
    }

    private sealed record Watch(string Client, ulong From)
    {
        public ulong To { get; set; }

        public HashSet<int> Delivered { get; } = [];
    }

    /// <summary>The highest of some timestamps that was known before a time.</summary>
    private sealed class Floor
    {
        private readonly List<long> _times = [];
        private readonly List<ulong> _highest = [0];

        public Floor(IEnumerable<(TimeSpan Time, ulong Timestamp)> known)
        {
            foreach ((TimeSpan time, ulong timestamp) in known.OrderBy(static each => each.Time))
            {
                _times.Add(2 * time.Ticks);
                _highest.Add(Math.Max(_highest[^1], timestamp));
            }
        }

        // The odd number is never found, so the search returns how many times are earlier.
        public ulong Before(TimeSpan time) => _highest[~_times.BinarySearch((2 * time.Ticks) - 1)];
    }
}
