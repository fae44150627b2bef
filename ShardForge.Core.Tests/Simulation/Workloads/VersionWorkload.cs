using System.Globalization;
using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Every kind of read and write of a few hot keys, beside change feeds. <see cref="VersionHistory"/> checks them.</summary>
internal sealed class VersionWorkload(Dice dice) : Workload
{
    private const string Prefix = "v/";

    private readonly string[] _keys = [.. Enumerable.Range(0, dice.Pick(3, 5, 12)).Select(static i => $"{Prefix}{i}")];
    private readonly int _largeOneIn = dice.Pick(0, 0, 200);
    private readonly bool _hasFeeds = dice.OneIn(2);
    private readonly VersionHistory _history = new();
    private readonly List<Timestamp> _moments = [];

    // Readers are clients of their own, because a writer on a node that is cut off hangs in its first write.
    public override IEnumerable<Func<Client, Task>> Roles =>
        [WriteAsync, TransactAsync, GetAsync, ReadSnapshotAsync, _hasFeeds ? WatchAsync : TransactAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        // A blind write does not return its timestamp, and a feed tells that only while there is history.
        Invariants.Store.Committed += (key, commit, value) =>
        {
            if (Encoding.UTF8.GetString(key).StartsWith(Prefix, StringComparison.Ordinal))
                _history.Date(NumberOf(value), commit);
        };
        _moments.Add((await db.GetFeedPositionAsync()).Timestamp);
    }

    public override void CheckSoFar() => _history.Check(isComplete: false);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        TimeSpan begun = Scheduler.Now;
        _history.Saw("the last scan", begun, await ScanAsync(db, new()));
        FeedPosition end = await db.GetFeedPositionAsync();
        Action<Timestamp, Seen[]> take = _history.Follow("the last feed", _moments[0]);
        bool isComplete = true;
        try
        {
            await foreach (ChangeSet set in db.WatchAsync(Prefix, new(_moments[0])))
            {
                take(set.Position.Timestamp, ChangesOf(set));
                if (set.Position >= end)
                    break;
            }
        }
        catch (HistoryGoneException) when (ErrorJudge.Since(TimeSpan.Zero).HasFlag(Effects.LostHistory))
        {
            isComplete = false;
        }

        _history.Check(isComplete);
    }

    private static int NumberOf(ReadOnlySpan<byte> value) => int.Parse(value[..value.IndexOf((byte)':')], CultureInfo.InvariantCulture);

    private static Seen Parse(string key, byte[]? value) => new(key, value is null ? 0 : NumberOf(value));

    private static Seen[] Parse(string[] keys, byte[]?[] values) => [.. keys.Zip(values, Parse)];

    private static Seen[] ChangesOf(ChangeSet set) =>
        [.. set.Changes.Select(static each => Parse(Encoding.UTF8.GetString(each.Key), each.Value))];

    private static CallKind Patience(Client client) => client.Dice.OneIn(2) ? CallKind.Impatient : CallKind.Reads;

    private static ScanOptions AnyScan(Client client) =>
        new() { Reverse = client.Dice.OneIn(2), Limit = client.Dice.Pick<int?>(null, 1, 4) };

    // A scan that reaches its limit says nothing about the keys after its last.
    private async Task<Seen[]> ScanAsync(IKeyValueStore store, ScanOptions options, CancellationToken token = default)
    {
        List<Seen> found = await store.ScanAsync(Prefix, options, token)
            .Select(static each => Parse(Encoding.UTF8.GetString(each.Key), each.Value)).ToListAsync(token);
        int order = options.Reverse ? -1 : 1;
        if (found.Count > options.Limit || found.Zip(found.Skip(1)).Any(pair => !IsBefore(pair.First.Key, pair.Second.Key)))
            Report.Fail($"A scan with {options} returns {string.Join(", ", found)}.");
        return [.. _keys.Where(key => found.Count != options.Limit || !IsBefore(found[^1].Key, key))
            .Select(key => new Seen(key, found.Find(each => each.Key == key).Write))];

        bool IsBefore(string one, string other) => order * string.CompareOrdinal(one, other) < 0;
    }

    private byte[] ValueOf(VersionWrite write) =>
        Encoding.UTF8.GetBytes($"{write.Number}:{dice.Letters(dice.OneIn(_largeOneIn) ? dice.Below(300_000) : dice.Below(300))}");

    private async Task WriteAsync(Client client)
    {
        await (client.Dice.OneIn(16) ? InvalidCalls.MakeAsync(client) : Task.CompletedTask);
        string[] keys = client.Dice.Some(_keys, client.Dice.Pick(1, 1, 1, 2, 4));
        int puts = client.Dice.Between(1, keys.Length);
        VersionWrite write = _history.Add(client, keys[..puts], keys[puts..], []);
        WriteBatch batch = new();
        Array.ForEach(write.Puts, key => batch.Put(key, ValueOf(write)));
        Array.ForEach(write.Deletes, key => batch.Delete(key));
        write.Outcome = await client.CallAsync(
            $"writes #{write.Number} to {string.Join(' ', keys)}",
                CallKind.Writes | CallKind.Bounded | CallKind.MayConflict | Patience(client),
            async token =>
                await (keys is [string key] ? client.Db.PutAsync(key, ValueOf(write), token) : client.Db.WriteAsync(batch, token)));
        write.Ended = Scheduler.Now;
    }

    private async Task TransactAsync(Client client)
    {
        string[] keys = client.Dice.Some(_keys, client.Dice.Between(2, 4)), written = keys[..client.Dice.Between(1, keys.Length)];
        (bool isSerializable, bool locks) = (client.Dice.OneIn(2), client.Dice.OneIn(4));
        TransactionOptions options = new()
        {
            Isolation = isSerializable ? IsolationLevel.Serializable : IsolationLevel.Snapshot,
            Timeout = TimeSpan.FromMinutes(1),
        };
        VersionWrite? write = null;
        CallKind kind = CallKind.Writes | CallKind.MayConflict | (client.Dice.OneIn(4) ? CallKind.Impatient : CallKind.Reads);
        string what = $"{(locks ? "locks" : "reads")} {string.Join(' ', keys)} at {options.Isolation}";
        Outcome outcome = await client.CallAsync(what, kind, async token =>
        {
            TimeSpan begun = Scheduler.Now;
            await using ShardForgeTransaction transaction = await client.Db.BeginTransactionAsync(options, token);
            _history.Took(client.Name, begun, transaction.SnapshotTimestamp);
            Seen[] scanned = !locks && client.Dice.OneIn(4) ? await ScanAsync(transaction, AnyScan(client), token) : [];
            Seen[] seen = Parse(keys, await (locks ? transaction.GetForUpdateAsync(keys, token) : transaction.GetManyAsync(keys, token)));
            if (!locks)
                _history.Saw(client.Name, begun, [.. seen, .. scanned], transaction.SnapshotTimestamp);
            if (client.Dice.OneIn(6))
                await client.LingerAsync();
            int puts = client.Dice.Between(1, written.Length);
            write = _history.Add(client, written[..puts], written[puts..], isSerializable ? [.. seen, .. scanned] : seen[..written.Length]);
            client.Note($"sees {string.Join(", ", seen)}, and commits #{write.Number} to {string.Join(' ', written)}");
            foreach (string key in written)
                await (write.Puts.Contains(key) ? transaction.PutAsync(key, ValueOf(write), token) : transaction.DeleteAsync(key, token));
            await transaction.CommitAsync(token);
            _history.Date(write.Number, transaction.CommitTimestamp!.Value);
            _moments.Add(transaction.CommitTimestamp.Value);
        });
        if (write is not null)
            (write.Outcome, write.Ended) = (outcome, Scheduler.Now);
    }

    private static async Task<Seen[]> GetAsync(ShardForgeCluster db, string[] keys, ReadOptions? options, CancellationToken token) =>
        keys is [string key] ? [Parse(key, await db.GetAsync(key, options, token))]
            : Parse(keys, await db.GetManyAsync(keys, options, token));

    private Task GetAsync(Client client)
    {
        string[] keys = client.Dice.Some(_keys, client.Dice.Pick(1, 1, 1, 4));
        TimeSpan? staleness = client.Dice.OneIn(4) ? client.Dice.AnyScale(20, 3_000) : null;
        ReadOptions? options = staleness is null ? null : new() { MaxStaleness = staleness };
        CallKind kind = CallKind.Bounded | (client.Dice.OneIn(4) ? CallKind.Reads : CallKind.Impatient);
        return client.CallAsync($"gets {string.Join(' ', keys)} {staleness}", kind, async token =>
        {
            TimeSpan begun = Scheduler.Now;
            Seen[] seen = await GetAsync(client.Db, keys, options, token);
            client.Note($"sees {string.Join(", ", seen)}");
            _history.Saw(client.Name, begun, seen, staleness: staleness);
        });
    }

    private Task ReadSnapshotAsync(Client client) => client.CallAsync("reads a snapshot", Patience(client), async token =>
    {
        TimeSpan begun = Scheduler.Now;
        string[] keys = client.Dice.Some(_keys, client.Dice.Pick(1, 4));
        if (client.Dice.OneIn(8))
        {
            TimeSpan? staleness = client.Dice.OneIn(4) ? null : client.Dice.AnyScale(20, 3_000);
            Seen[] seen = await ScanAsync(client.Db, AnyScan(client) with { MaxStaleness = staleness }, token);
            _history.Saw(client.Name, begun, seen, staleness: staleness);
            return;
        }

        if (client.Dice.OneIn(3))
        {
            Timestamp past = client.Dice.OneIn(2) ? client.Dice.Pick(_moments) : _moments[^1];
            bool mayBeFuture = client.Dice.OneIn(4);
            Timestamp at = mayBeFuture ? new(past.Value + ((ulong)client.Dice.Between(1, 50) << Timestamp.CounterBits)) : past;

            // A time stands for the last timestamp of its millisecond.
            ReadOptions when =
                !mayBeFuture && client.Dice.OneIn(3) ? new() { At = past.Time.AddMilliseconds(-1) } : new() { AtTimestamp = at };
            try
            {
                Seen[] seen = client.Dice.OneIn(3) ? await GetAsync(client.Db, keys, when, token)
                    : await ScanAsync(client.Db, AnyScan(client) with { At = when.At, AtTimestamp = when.AtTimestamp }, token);
                Take(seen, when.AtTimestamp ?? new(((ulong)past.Milliseconds << Timestamp.CounterBits) - 1));
            }
            catch (ClockOffsetException error) when (when.At is not null && ClockOffsetException.IsExcessive(error.Offset))
            {
                client.Note($"may not read at a time, because its clock is {error.Offset} behind");
            }
            catch (ArgumentOutOfRangeException) when (mayBeFuture)
            {
                client.Note($"may not read at {at.Value} yet");
            }

            return;
        }

        await using ShardForgeTransaction snapshot =
            await client.Db.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(1) }, token);
        _history.Took(client.Name, begun, snapshot.SnapshotTimestamp);
        _moments.Add(snapshot.SnapshotTimestamp);
        Take(client.Dice.OneIn(3) ? await ScanAsync(snapshot, AnyScan(client), token)
            : keys is [string key] ? [Parse(key, await snapshot.GetAsync(key, token))]
            : Parse(keys, await snapshot.GetManyAsync(keys, token)), snapshot.SnapshotTimestamp);

        void Take(Seen[] seen, Timestamp at)
        {
            client.Note($"sees {string.Join(", ", seen)} at {at.Value}");
            _history.Saw(client.Name, begun, seen, at);
        }
    });

    // A feed costs as much as all other clients together, so only every other machine has one.
    private async Task WatchAsync(Client client)
    {
        FeedPosition from = client.Dice.Pick(new(_moments[^1]), new(_moments[^1]), FeedPosition.Now, FeedPosition.Beginning);
        while (!client.IsStopping && client.Node.Process.Host.Index % 2 == 0 && client.LastError is not HistoryGoneException)
        {
            // Where the library chooses the start, the feed is followed from its first set on.
            Action<Timestamp, Seen[]>? take =
                from == FeedPosition.Now || from == FeedPosition.Beginning ? null : _history.Follow(client.Name, from.Timestamp);
            await client.CallAsync($"watches from {from}", CallKind.Endless, async token =>
            {
                await foreach (ChangeSet set in client.Db.WatchAsync(Prefix, from, null, token))
                {
                    from = set.Position;
                    take?.Invoke(from.Timestamp, ChangesOf(set));
                    take ??= _history.Follow(client.Name, from.Timestamp);
                }
            });
            await Task.Delay(100);
        }

        if (client.LastError is not null && !client.IsStopping)
            await client.CallAsync("takes a position", CallKind.Bounded,
                async token => _moments.Add((await client.Db.GetFeedPositionAsync(token)).Timestamp));
    }
}
