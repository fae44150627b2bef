using System.Buffers;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Staging;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Consensus.Scripted;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>
/// Takes a shard through a seeded history of commits, prewrites, staged writes, savepoints, collections, elections and a split, and knows
/// what each key holds at each timestamp. One follower lags, so that it applies many entries at once before it becomes the leader.
/// </summary>
internal sealed class ModelledShard(ScriptedShard shard, ScriptedChildren children, int seed)
{
    private const int StepCount = 120;
    private static readonly RowLockLevel s_level = new(RowLockMode.Update, Writes: true);
    private static readonly byte[][] s_tails = [[1], [1, 0], [1, 0, 255], [2], [.. Enumerable.Repeat<byte>(0, 300)], [255]];
    private static readonly byte[][] s_keys =
    [
        .. s_tails.SelectMany(static (tail, at) => new[] { tail, RowKey(100, tail, at), RowKey(101, tail, at / 2) })
            .Order(Comparer<byte[]>.Create(static (left, right) => left.AsSpan().SequenceCompareTo(right))),
    ];

    private readonly List<(byte[] Key, ModelVersion Version)> _versions = [];
    private readonly List<Timestamp> _moments = [];
    private ScriptedCluster _group = shard.Group;
    private IReadOnlyList<ShardReplica> _replicas = shard.Replicas;
    private int _leader, _valueCount;

    public System.Random Dice { get; } = new(seed);

    public List<ModelTransaction> Open { get; } = [];

    public Timestamp Now { get; private set; }

    public ShardReplica Leader => _replicas[_leader];

    public ShardReplica Follower => _replicas[(_leader + 2) % 3];

    public Epoch Epoch => Leader.AppliedShape.Epoch;

    public byte[][] Keys => Array.FindAll(s_keys, key => Leader.AppliedShape.Contains(key));

    public DecidedTransaction[] Decided =>
        [.. from each in Open where each.Outcome is not null select new DecidedTransaction(each.Id, each.Outcome!.Value)];

    /// <summary>Plays a history, and calls the check after each step.</summary>
    public static async Task RunAsync(int seed, Func<ModelledShard, Task> check)
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard =
            await ScriptedShard.OpenAsync(configure: options => options with { Epoch = new(1), Children = children });
        ModelledShard model = new(shard, children, seed);
        await model.BeginLeadershipAsync();
        for (int step = 0; step < StepCount; step++)
        {
            await model.TickAsync();
            await (step == 2 * StepCount / 3 ? model.SplitAsync(followsChild: seed % 2 == 0) : model.StepAsync());
            await model.TickAsync();
            await check(model);
        }

        await model.CatchUpAsync();
    }

    public static SplitSpec HalfSplit() => new(new ShardId(7), new Epoch(2), new Slot(32_768), new ReplicaId(71),
        [.. Enumerable.Range(1, 3).Select(static node => new RaftMember(new ReplicaId((ulong)(70 + node)), $"n{node}"))]);

    public static WriteRequest Stage(StagedTransaction record, SlotRange slots, IEnumerable<ModelWrite> writes) => new()
    {
        Step = WriteStep.Stage,
        Id = record.Id,
        KnownTimestamp = default,
        Writes = [StagingRequests.AnchorOf(record, slots), .. writes.GroupBy(static each => each.Key).Select(static ofKey =>
        {
            ArrayBufferWriter<byte> sent = new();
            sent.Write<byte>([0]);
            foreach (ModelWrite write in ofKey)
                SentWrites.Append(sent, write.Sequence, s_level.Encoded, write.Bytes, write.Life);
            return new KeyWrite(ofKey.Key, sent.WrittenMemory);
        })],
    };

    public static bool IsRow(byte[] key) => NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables;

    public async Task<ShardResponse> SendAsync(ShardRequest request) => await Leader.ExecuteAsync(
        new(Leader.Shard, Epoch, request is WriteRequest write ? write with { KnownTimestamp = Now } : request), default);

    /// <summary>Returns a readable timestamp, mostly one at which something happened or the one before.</summary>
    public Timestamp PickMoment() => _moments.Count == 0 || Dice.Next(4) == 0 ? Now
        : Timestamp.Later(Leader.HistoryLimit, Timestamp.Earlier(Now, new(Pick(_moments[^Math.Min(12, _moments.Count)..]).Value
            - (ulong)Dice.Next(2))));

    public T Pick<T>(IReadOnlyList<T> items) => items[Dice.Next(items.Count)];

    /// <summary>Returns a range within one namespace.</summary>
    public KeyRange PickRange()
    {
        bool ofRows = Dice.Next(3) > 0;
        byte[][] bounds = Array.FindAll(s_keys, key => IsRow(key) == ofRows);
        int first = Dice.Next(bounds.Length - 1);
        return ofRows && Dice.Next(3) == 0
            ? LeaderRequests.RowsOf((byte)Dice.Next(100, 102))
            : KeyRange.Between(bounds[first], bounds[Dice.Next(first + 1, bounds.Length)]);
    }

    public byte[][] KeysIn(KeyRange range) => Array.FindAll(Keys, key => range.ContainsOfNamespace(key));

    public ModelVersion VersionAt(byte[] key, Timestamp at) => _versions.Where(each => each.Key == key && each.Version.Commit <= at)
        .Select(static each => each.Version).DefaultIfEmpty().MaxBy(static version => version.Commit);

    public string? ValueAt(byte[] key, Timestamp at) => VersionAt(key, at) is var version && !version.HasExpired(at) ? version.Value : null;

    public bool IsBlocked(byte[] key, Timestamp at) => Open.Exists(each => each.Outcome is null && each.Lowest <= at && each.Has(key));

    public Task UntilAppliedAsync(ShardReplica replica) =>
        TestData.UntilAsync(() => replica.AppliedIndex == _group.CommitIndex, "the replica has applied the log");

    private static byte[] RowKey(byte table, byte[] tail, int slot) =>
        NamespaceKey.Create(KeyNamespace.Tables, [0x81, table, 0x81, 1, .. tail], new Slot((ushort)(slot % 2 * 40_000)));

    private async Task TickAsync()
    {
        if (Dice.Next(8) == 0)
            shard.Oracle.AdvanceTo(VersionHeader.ExpiryAfter(shard.Oracle.Last, 1));
        Now = await Leader.Options.Timestamps.NextAsync(default);
    }

    private Task StepAsync() => Dice.Next(20) switch
    {
        < 3 => WriteAsync(WriteStep.Commit),
        < 6 => WriteAsync(WriteStep.Prewrite),
        < 10 => WriteAsync(WriteStep.Stage),
        < 17 => Open.Count == 0 ? WriteAsync(WriteStep.Commit) : AdvanceAsync(Pick(Open)),
        17 => Dice.Next(2) == 0 ? PublishAsync() : Task.CompletedTask,
        18 => CollectAsync(),
        _ => ElectAsync(),
    };

    // A write must succeed exactly if no other transaction has one of its keys, and none has written one since its start.
    private async Task WriteAsync(WriteStep step)
    {
        ModelTransaction? known = step == WriteStep.Stage && Dice.Next(3) > 0 ? Open.Find(static each => each.IsStaging) : null;
        ModelTransaction own = known ?? new();
        byte[][] candidates = Array.FindAll(Keys, key => step != WriteStep.Stage || IsRow(key));
        ModelWrite[] writes = [.. Enumerable.Range(0, Dice.Next(1, 4)).Select(_ => Pick(candidates)).Select(key => new ModelWrite(
            key, Dice.Next(4) == 0 ? null : $"v{++_valueCount}", ++own.Sequence, IsRow(key) ? 0 : Dice.Next(3)))];
        writes = step == WriteStep.Stage ? writes : [.. writes.DistinctBy(static each => each.Key)];
        bool isTaken = writes.Any(write => Open.Exists(other => other != own && other.Has(write.Key)));
        Timestamp? start = step == WriteStep.Commit && !isTaken && Dice.Next(2) == 0 ? null : PickMoment();
        byte[][] keys = Array.FindAll(s_keys, key => own.Has(key) || writes.Any(write => write.Key == key));
        KeyRange[] ranges = Array.ConvertAll(keys, static key => KeyRange.Between(key, (byte[])[.. key, 0]));
        StagedTransaction record = own.NextRecord() with { Ranges = ranges };
        ShardResponse response = await SendAsync(step == WriteStep.Stage
            ? Stage(record, Leader.AppliedShape.Slots, writes) with { Start = start }
            : new WriteRequest
            {
                Id = own.Id,
                Step = step,
                Start = start,
                KnownTimestamp = default,
                Prewrite = step == WriteStep.Prewrite ? new() { Primary = writes[0].Key, SecondaryKeys = [] } : null,
                Writes = [.. writes.Select(static each => each.ToKeyWrite())],
            });
        if (isTaken || writes.Any(write => !own.Has(write.Key) && VersionAt(write.Key, Timestamp.Max).Commit > start))
        {
            Assert.That(response.Status, Is.AnyOf(ShardStatus.Conflict, isTaken ? ShardStatus.Locked : ShardStatus.Conflict), $"{step}");
            return;
        }

        Assert.That(response.Status, Is.EqualTo(ShardStatus.Ok), response.Message);
        own.Writes.AddRange(writes);
        if (step == WriteStep.Commit)
            Commit(own, response.Timestamp);
        else if (step == WriteStep.Prewrite)
            _moments.Add(own.Lowest = response.Timestamp);
        else
            own.Record = record;
        if (step != WriteStep.Commit && known is null)
            Open.Add(own);
    }

    private async Task AdvanceAsync(ModelTransaction own)
    {
        Timestamp outcome = Dice.Next(4) == 0 ? default : Dice.Next(2) == 0 ? own.Lowest : Now;
        if (own.Record is not null)
        {
            await AdvanceStagedAsync(own, outcome);
        }
        else if (own.Outcome is not { } decided)
        {
            own.Outcome = outcome;
            Commit(own, outcome);
        }
        else
        {
            WriteRun some = [.. own.Writes.Where(each => Keys.Contains(each.Key)).Take(2).Select(static each => each.ToKeyWrite())];
            await ExpectAsync(Put("", null) with { Id = own.Id, Step = WriteStep.Resolve, CommitAt = decided, Writes = some });
            own.Writes.RemoveAll(each => !Keys.Contains(each.Key) || some.Any(write => write.Key.Span.SequenceEqual(each.Key)));
            Open.RemoveAll(each => each == own && own.Writes.Count == 0);
        }
    }

    private async Task AdvanceStagedAsync(ModelTransaction own, Timestamp outcome)
    {
        StagedTransaction record = own.NextRecord();
        if (own.IsStaging && Dice.Next(3) == 0)
        {
            ulong kept = record.LiveAtOrBelow((ulong)Dice.Next((int)own.Sequence));
            record = record with { RolledBack = [.. record.RolledBack.Where(each => each.After < kept), (kept, own.Sequence)] };
            own.Writes.RemoveAll(each => each.Sequence > kept);
        }
        else if (own.IsStaging && !outcome.IsZero)
        {
            _moments.Add(own.Lowest = Now);
            record = record with { Phase = StagedPhase.Prepared, Commit = Now };
        }
        else
        {
            record = record with { Phase = outcome.IsZero ? StagedPhase.Ended : StagedPhase.Committed, Commit = outcome };
            Commit(own, outcome);
            Open.Remove(own);
        }

        await ExpectAsync(Stage(own.Record = record, Leader.AppliedShape.Slots, []));
    }

    private void Commit(ModelTransaction own, Timestamp at)
    {
        foreach (ModelWrite write in at.IsZero ? [] : Enumerable.Reverse(own.Writes).DistinctBy(static each => each.Key))
        {
            Timestamp expiry = VersionHeader.ExpiryAfter(at, write.ToKeyWrite().LifeMilliseconds);
            _versions.Add((write.Key, new(at, write.Value, expiry)));
            _moments.AddRange(expiry.IsZero ? [at] : [at, expiry]);
        }
    }

    private async Task PublishAsync()
    {
        Leader.Publisher.StepsLeft = long.MaxValue;
        Leader.ReviewStaged();
        await Leader.Publisher.Running;
        Leader.Publisher.StepsLeft = 0;
        Assert.That(Leader.Staged.Select(static each => each.Phase), Has.None.EqualTo(StagedPhase.Committed));
    }

    private async Task CollectAsync()
    {
        Assert.That(await Leader.RaiseHistoryLimitAsync(PickMoment(), default));
        for (int steps = Dice.Next(20); steps > 0; steps--)
            await Leader.CollectVersionsAsync(entriesMax: 3, default);
    }

    private async Task ElectAsync()
    {
        await CatchUpAsync();
        _leader = (_leader + 1) % 3;
        _group.Elect(Leader.Replica);
        await BeginLeadershipAsync();
    }

    private async Task SplitAsync(bool followsChild)
    {
        await CatchUpAsync();
        Assert.That(await Leader.SplitAsync(HalfSplit(), default));
        await CatchUpAsync();
        if (followsChild)
        {
            await children.OpenAsync();
            (_group, _replicas, _leader) = (children.Group, [.. children.Replicas.OrderBy(static each => each.Replica.Value)], 0);
        }

        await BeginLeadershipAsync();
    }

    private async Task CatchUpAsync()
    {
        foreach (ShardReplica replica in _replicas)
        {
            _group[replica.Replica].HoldsApplies = false;
            await UntilAppliedAsync(replica);
        }
    }

    private async Task BeginLeadershipAsync()
    {
        foreach (ShardReplica replica in _replicas)
            replica.Publisher.StepsLeft = 0;
        await ExpectAsync(new PingRequest());
        _group[_replicas[(_leader + 1) % 3].Replica].HoldsApplies = true;
    }

    private async Task ExpectAsync(ShardRequest request) => Assert.That((await SendAsync(request)).Status, Is.EqualTo(ShardStatus.Ok));
}

internal readonly record struct ModelVersion(Timestamp Commit, string? Value, Timestamp Expiry)
{
    public bool HasExpired(Timestamp at) => !Expiry.IsZero && Expiry <= at;
}

internal sealed record ModelWrite(byte[] Key, string? Value, ulong Sequence = 1, long Life = 0)
{
    public byte[]? Bytes => Value is null ? null : Requests.Bytes(Value);

    public KeyWrite ToKeyWrite() => Bytes is { } value ? new(Key, value) { LifeMilliseconds = Life } : new(Key, null);
}

/// <summary>A transaction that has locks or staged writes in a <see cref="ModelledShard"/>.</summary>
internal sealed class ModelTransaction
{
    public OperationId Id { get; } = NewId();

    public List<ModelWrite> Writes { get; } = [];

    public ulong Sequence { get; set; }

    /// <summary>The lowest timestamp at which the transaction may commit, once it is prewritten or prepared.</summary>
    public Timestamp Lowest { get; set; } = Timestamp.Max;

    public Timestamp? Outcome { get; set; }

    public StagedTransaction? Record { get; set; }

    public bool IsStaging => Record?.Phase == StagedPhase.Open;

    public bool Has(byte[] key) => Writes.Exists(each => each.Key == key);

    public StagedTransaction NextRecord() =>
        Record is null ? new() { Id = Id, Phase = StagedPhase.Open, MayBegin = true, Round = 1 } : Record with { Round = Record.Round + 1 };
}
