using System.Globalization;
using System.Runtime.CompilerServices;
using ShardForge.Admin;
using ShardForge.Admin.Recovery;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Staging;
using ShardForge.Storage;
using ShardForge.Tests.Metadata;
using ShardForge.Tests.Replication;
using static ShardForge.Tests.Replication.ReplicaContents;

namespace ShardForge.Tests.Admin;

/// <summary>Tests the rules of <c>docs/internals/recovery.md</c> on replicas whose records are written by hand.</summary>
/// <remarks>
/// A case lists what three shards hold, with times in milliseconds. Each is closed at 10, and has an old value of one key of a transaction
/// whose primary is in the first shard. A <c>write</c> is unrelated. The result has the moment, the three values and the shards' states.
/// </remarks>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RecoveryCutTests
{
    // The outcome key of this transaction is in the first shard.
    private static readonly OperationId s_id = new(0, 2);
    private static readonly byte[][] s_keys = [.. Enumerable.Range(0, 3).Select(static i => TableKey("k", SlotRange.Part(i, 3).First))];

    private readonly List<Survivor> _nodes = [];

    [TearDown]
    public async Task CloseAsync()
    {
        foreach (Survivor node in _nodes)
            await node.Replicas[0].Replica.DisposeAsync();
    }

    [TestCase("lock@40 | lock@50 | lock@45", "50 new,new,new UUU")]
    [TestCase("lock@40 write@70 | lock@50 | write@70", "<50 old,old,old UUB")]
    [TestCase("lock@40 write@70 | closed@60 write@70 | write@70", "60 old,old,old UBB")]
    [TestCase("write@70 | lock@45 | lock@40", "<45 old,old,old BUU")]
    [TestCase("lock@40 write@70 | lock@50 | write@20", "20 old,old,old UUB")]
    [TestCase("lock@40 write@70 | write@20 | mark@1", "70 old,old,old UUU")]
    [TestCase("lock@40 write@70 | write@20 | complete@1", "70 old,old,old UUC")]
    [TestCase("lock@40 write@70 | lock@50 | missing@1", "70 old,old,- UUM unknown")]
    [TestCase("explicit@40 write@70 | explicit@50 | explicit@45", "<50 old,old,old BUU")]
    [TestCase("explicit@40 complete@1 write@70 | explicit@50 | explicit@45", "70 old,old,old CUU")]
    [TestCase("abort@1 write@70 | lock@45 | lock@40", "70 old,old,old UUU")]
    public async Task An_undecided_transaction_commits_only_with_all_its_locks_and_bounds_the_moment_if_it_may_have_committed(
        string shards, string expected) => Assert.That(await RecoverAsync(shards, assumeIdle: true), Is.EqualTo(expected));

    [TestCase("version@50 commit@50 write@70 | lock@45 | version@50", "70 new,new,new UUU")]
    [TestCase("explicit@40 commit@50 write@50 | explicit@45 | explicit@40", "50 new,new,new UUU")]
    [TestCase("version@50 commit@50 | version@50 | write@70", "<50 old,old,old UUB")]
    [TestCase("version@50 commit@50 | later@60 | lock@40", "<50 old,old,old UBU")]
    [TestCase("version@50 commit@50 | version@50 later@60 | lock@40", "60 new,later,new UUU")]
    [TestCase("lock@40 | version@50 | write@70", "<50 old,old,old UUB")]
    [TestCase("write@70 | version@50 | lock@40", "<50 old,old,old BUU")]
    [TestCase("missing@1 | version@50 | lock@45", "50 -,new,new MUU")]
    [TestCase("commit@8 later@20 | lock@7 | later@20", "20 later,new,later UUU")]
    [TestCase("closed@50 write@70 | version@50 | closed@49", "<50 old,old,old UUU")]
    [TestCase("closed@50 write@70 | version@50 | closed@50", "70 old,new,old UUU")]
    public async Task A_committed_transaction_comes_back_whole_or_the_moment_is_below_it(string shards, string expected) =>
        Assert.That(await RecoverAsync(shards, assumeIdle: true), Is.EqualTo(expected));

    [TestCase("version@50 commit@50 write@64 | expiring@45 | delete@40", "64 new,new<65,- UUU")]
    [TestCase("version@50 commit@50 write@65 | expiring@45 | delete@40", "65 new,-,- UUU")]
    public async Task A_committed_lock_deletes_its_key_or_expires_by_the_time_of_its_commit(string shards, string expected) =>
        Assert.That(await RecoverAsync(shards, assumeIdle: true), Is.EqualTo(expected));

    [TestCase("outcome@50 prepared@40 | prepared@40 | staged@50", true, "50 new,new,new UUU")]
    [TestCase("outcome@50 staged@50 | staged@50 version@50 | staged@50 version@50 later@60", true, "60 new,new,later UUU")]
    [TestCase("outcome@50 staged@50 | open@15 write@20 | prepared@40 write@70", true, "20 old,old,old UBU")]
    [TestCase("outcome@50 version@50 | version@50 | write@20", true, "20 old,old,old UUB")]
    [TestCase("outcome-of-two@50 version@50 | version@50 | write@20", true, "50 new,new,old UUU")]
    [TestCase("outcome-of-two@50 version@50 | write@20 | write@20", true, "20 old,old,old UBU")]
    [TestCase("prepared@40 complete@1 | prepared@40 write@70 | prepared@40", true, "70 old,old,old CUU")]
    [TestCase("outcome@50 staged@50 | prepared@40 write@45 | staged@50", false, "45 old,old,old UUU")]
    public async Task Staged_writes_come_back_once_if_they_committed_and_every_shard_was_prepared(
        string shards, bool assumeIdle, string expected) => Assert.That(await RecoverAsync(shards, assumeIdle), Is.EqualTo(expected));

    [TestCase("lock@40 | lock@50 | lock@45", "40 old,old,old UUU")]
    [TestCase("version@50 commit@50 | lock@45 closed@50 | lock@40 write@60", "50 new,new,new UUU")]
    [TestCase("complete@1 | later@30 | later@60", "30 old,later,old CUU")]
    [TestCase("limit@30 write@70 | later@30 | later@60", "30 old,later,old UUU")]
    [TestCase("write@70 | later@29 | limit@30 later@60", "70 old,later,later UUU apart")]
    public async Task A_strict_moment_is_one_that_all_incomplete_shards_have_reached_and_still_have(string shards, string expected) =>
        Assert.That(await RecoverAsync(shards, assumeIdle: false), Is.EqualTo(expected));

    [TestCase("later@30000 | write@9999 | complete@1", "9999 old,old,old UBC")]
    [TestCase("later@30000 | write@10000 | complete@1", "30000 later,old,old UUC")]
    public async Task A_node_that_was_silent_for_twenty_seconds_is_not_taken_for_idle(string shards, string expected) =>
        Assert.That(await RecoverAsync(shards, assumeIdle: true), Is.EqualTo(expected));

    [Test]
    public async Task The_replica_of_the_latest_term_is_used_and_is_complete_only_if_no_majority_of_any_configuration_is_lost()
    {
        await AddAsync(1, SlotRange.All, node: 1, term: 1, index: 9);
        await AddAsync(1, SlotRange.All, node: 2, term: 2, index: 5);
        Assert.That(Choose(5, [1, 2, 3]), Is.EqualTo(("n2", true)));
        Assert.That(Choose(5, [1, 2, 3, 4]), Is.EqualTo(("n2", true)));
        Assert.That(Choose(5, [1, 2, 3, 4, 5]), Is.EqualTo(("n2", false)));
        Assert.That(Choose(5, [1, 2, 3], [2, 3, 4]), Is.EqualTo(("n2", false)));
        Assert.That(Choose(5, [2, 3, 4], [1, 2, 3]), Is.EqualTo(("n2", false)));
        Assert.That(Choose(6, [1, 2, 3]), Is.EqualTo(("n2", false)), "the replay has stopped before the end of the log");

        (string, bool) Choose(long end, params int[][] groups)
        {
            ReplayedReplica best = _nodes[1].Replicas[0] with { LogEnd = (new(2), new(end)), Configurations = [.. groups.Select(Members)] };
            SurvivingShard chosen = new SurvivingShards([_nodes[0], _nodes[1] with { Replicas = [best] }], _nodes[0].State).All.Single();
            return (chosen.Node.NodeId, chosen.IsComplete);
        }
    }

    [Test]
    public async Task A_parent_that_has_missed_a_split_is_behind_and_yields_to_its_child_unless_that_is_empty([Values] bool isEmpty)
    {
        ShardReplica child = await AddAsync(2, SlotRange.Part(2, 3), node: 1, index: isEmpty ? 0 : 1);
        ShardReplica parent = await AddAsync(1, SlotRange.All, node: 2);
        child.Reshape(new(7), SlotRange.Part(2, 3));
        await PutVersionAsync(child, s_keys[2], 20, "child");
        await PutVersionAsync(child, s_keys[1], 90, "stray");
        await PutVersionAsync(parent, s_keys[2], 15, "parent");
        await PutVersionAsync(parent, s_keys[0], 30, "parent");
        Assert.That(Describe(assumeIdle: true), Is.EqualTo(isEmpty ? "30 parent,-,parent U" : "30 parent,-,child BU"));
    }

    private static Timestamp At(int milliseconds) => new((ulong)milliseconds << Timestamp.CounterBits);

    private static RaftMember[] Members(params int[] nodes) =>
        Array.ConvertAll(nodes, static node => new RaftMember(new((ulong)node), $"n{node}"));

    private static async Task PutVersionAsync(ShardReplica replica, byte[] key, int at, string value, OperationId id = default)
    {
        byte[] header = new byte[VersionHeader.BytesMax];
        byte[] stored = [.. header[..new VersionHeader { Operation = id }.Write(header)], .. Requests.Bytes(value)];
        await replica.Engine.PutAsync(VersionKey(key, At(at).Value), stored);
    }

    private static async Task PutRecordAsync(ShardReplica replica, byte[] key, OperationRecordKind kind, int commit, byte[][] others)
    {
        byte[] name = new byte[MvccKey.OperationBytesMax(key.Length)], list = KeyList.Encode(others).ToArray();
        byte[] value = new byte[OperationRecord.BytesWith(list)];
        new OperationRecord(commit > 0, At(commit), At(1)).WriteWith(value, list);
        await replica.Engine.PutAsync(name.AsMemory(0, MvccKey.WriteOperation(name, key, kind, s_id)), value);
    }

    private static async Task ApplyAsync(ShardReplica replica, int shard, string word, int at)
    {
        byte[] key = s_keys[shard], name = new byte[StagedKey.BytesMax(key.Length)];
        switch (word)
        {
            case "closed":
                CoreOf(replica).Applied.Close(At(at));
                break;
            case "limit":
                CoreOf(replica).Applied.RaiseHistoryLimit(At(at), default);
                break;
            case "write":
                await PutVersionAsync(replica, TableKey("other", SlotRange.Part(shard, 3).First), at, "");
                break;
            case "old" or "later":
                await PutVersionAsync(replica, key, at, word);
                break;
            case "version":
                await PutVersionAsync(replica, key, at, "new", s_id);
                break;
            case "commit":
                await PutRecordAsync(replica, key, OperationRecordKind.Decision, at, s_keys[1..]);
                break;
            case "abort" or "mark":
                await PutRecordAsync(replica, key, word is "mark" ? OperationRecordKind.Mark : OperationRecordKind.Decision, 0, []);
                break;
            case "outcome":
                await PutVersionAsync(replica, StagingRequests.OutcomeKeyOf(s_id, reach: null), at, "\u0001", s_id);
                break;
            case "outcome-of-two":
                // The reach ends with the second shard, and the outcome key is in slot 1.
                StagedReach reach = new(new SlotRange(0, 0x7F7F), new Slot(1));
                await PutVersionAsync(replica, StagingRequests.OutcomeKeyOf(s_id, reach), at,
                    System.Text.Encoding.ASCII.GetString(StagingRequests.CommittedOutcome(reach)), s_id);
                break;
            case "lock" or "explicit" or "expiring" or "delete":
                await replica.Engine.PutAsync(name.AsMemory(0, MvccKey.WriteLock(name, key)), new LockRecord
                {
                    MinimumCommit = At(at),
                    Transaction = s_id,
                    Start = At(6),
                    Primary = s_keys[0],
                    SecondaryKeys = shard == 0 ? s_keys[1..] : [],
                    IsExplicit = word is "explicit",
                    Value = word is "delete" ? null : Requests.Bytes("new"),
                    LifeMilliseconds = word is "expiring" ? 15 : 0,
                }.Encode());
                break;
            case "open" or "prepared" or "staged":
                StagedTransaction record = new()
                {
                    Id = s_id,
                    Phase = word is "open" ? StagedPhase.Open : word is "prepared" ? StagedPhase.Prepared : StagedPhase.Committed,
                    Age = At(6),
                    Commit = At(at),
                    Ranges = [NamespaceKey.Prefix(KeyNamespace.Tables, "k"u8)],
                };
                await replica.Engine.PutAsync(record.RecordKey(), record.Encode());
                await replica.Engine.PutAsync(name.AsMemory(0, StagedKey.Write(name, s_id, key, sequence: 1)), Requests.Bytes("\0\0new"));
                break;
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_core")]
    private static extern ref ReplicaCore CoreOf(ShardReplica replica);

    [UnsafeAccessor(UnsafeAccessorKind.Constructor)]
    private static extern ClusterRecovery Plan(SurvivingShards shards, RecoveryCut cut, CancellationToken cancellationToken);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern IEnumerable<ScanEntry> Read(ClusterRecovery recovery, SurvivingShard shard);

    private async Task<ShardReplica> AddAsync(int shard, SlotRange slots, int node, long term = 1, long index = 1, bool isComplete = false)
    {
        ShardReplica replica = await ShardReplica.OpenAsync(new ShardReplicaOptions
        {
            Shard = new(shard),
            Replica = new((ulong)node),
            NodeId = $"n{node}",
            Slots = slots,
            StorageEngine = StorageEngines.InMemory(),
            Timestamps = new ScriptedOracle().CreateSource(),
            TimestampSpacing = 1,
        });
        CoreOf(replica).Applied.AdvanceLocked(new(index), new(term));
        CoreOf(replica).Applied.Close(At(10));
        (Term, LogIndex) end = (new(term), new(index));
        ReplayedReplica replayed = new(replica, end, end, [isComplete ? Members(node) : Members(node, 8, 9)]);
        _nodes.Add(new(new(new InMemoryFileSystem(), "", null), $"n{node}", States.Formation(shardCount: 3), [replayed]));
        return replica;
    }

    private async Task<string> RecoverAsync(string shards, bool assumeIdle)
    {
        foreach ((int i, string text) in shards.Split(" | ").Index().Where(static each => each.Item is not "missing@1"))
        {
            ShardReplica replica = await AddAsync(
                i + 1, SlotRange.Part(i, 3), node: i + 1, isComplete: text.Contains("complete", StringComparison.Ordinal));
            foreach (string[] fact in $"old@5 {text}".Split(' ').Select(static word => word.Split('@')))
                await ApplyAsync(replica, i, fact[0], int.Parse(fact[1], CultureInfo.InvariantCulture));
        }

        return Describe(assumeIdle);
    }

    private string Describe(bool assumeIdle)
    {
        SurvivingShards shards = new(_nodes, _nodes[0].State);
        RecoveryCut cut = new(shards, new LoggedWrites(default), assumeIdle, default);
        ClusterRecovery recovery = Plan(shards, cut, default);
        ScanEntry[] copied = [.. shards.All.SelectMany(shard => Read(recovery, shard))];
        IEnumerable<string> values = s_keys.Select(key => string.Join('+', copied.Where(each => each.Key.AsSpan().SequenceEqual(key))
            .Select(static each => Requests.Text(each.Value) + (each.ExpiresAt is { } at ? $"<{at.ToUnixTimeMilliseconds()}" : ""))
            .DefaultIfEmpty("-")));
        string moment = cut.At == At((int)cut.At.Milliseconds) ? $"{cut.At.Milliseconds}" : $"<{cut.At.Next.Milliseconds}";
        string states = string.Concat(recovery.Report.Shards.Select(static shard => $"{shard.State}"[0]));
        Assert.That(recovery.Report.AreTransactionsWhole, Is.EqualTo(cut.Needed is null && !states.Contains('M')));
        return $"{moment} {string.Join(',', values)} {states}{(cut.UnknownOutcomes > 0 ? " unknown" : "")}"
            + (cut.Needed is null ? "" : " apart");
    }
}
