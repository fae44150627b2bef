using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>The steps of a transaction with staged writes in one shard, when they are delayed, repeated or interrupted.</summary>
internal sealed class StagingStepTests
{
    private static readonly KeyRange s_rows = KeyRange.Between(TableKey("a"), TableKey("z"));
    private static readonly StagedTransaction s_open =
        new() { Id = new(7, 7), Phase = StagedPhase.Open, MayBegin = true, Round = 1, Ranges = [s_rows] };

    [Test]
    public async Task R84_A_delayed_request_changes_neither_the_record_nor_the_writes()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await SendAsync(shard, Stage(s_open with { MayBegin = false }, "a"), ShardStatus.Conflict);
        await SendAsync(shard, Stage(s_open with { Round = 2 }, "b"));
        await SendAsync(shard, Stage(s_open, "c"));
        Assert.That(shard[2].Staged.Single().Round, Is.EqualTo(2));
        await SendAsync(shard, Stage(s_open with { Round = 3, Phase = StagedPhase.Prepared, Commit = shard.Oracle.Take() }));
        await SendAsync(shard, Stage(s_open with { Round = 3 }, "d"));
        shard[1].Publisher.StepsLeft = 0;
        await CommitAsync(shard, s_open);
        await SendAsync(shard, Stage(s_open with { Phase = StagedPhase.Ended }));
        shard[1].Publisher.StepsLeft = long.MaxValue;
        Assert.That(shard[1].ReviewStaged(), Is.Empty);
        await UntilGoneAsync(shard);
        Assert.That(ListVersions(shard[2].Engine), Is.EqualTo("b=v"));
    }

    [Test]
    public async Task R84_A_record_that_a_delayed_request_has_begun_again_is_dropped_by_the_commit()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await SendAsync(shard, Stage(s_open, "a"));
        Assert.That(shard[1].ReviewStaged().Select(static each => each.Id), Is.EqualTo(new[] { s_open.Id }));
        Assert.That(shard[2].ReviewStaged(), Is.Empty);
        await CommitAsync(shard, s_open);
        await UntilGoneAsync(shard);
        Assert.That(ListVersions(shard[2].Engine), Is.Empty);
    }

    [Test]
    public async Task R86_A_transaction_whose_writes_are_being_discarded_can_neither_read_nor_add_to_them()
    {
        await using ScriptedShard shard = await OpenWithoutRangeTombstonesAsync();
        await SendAsync(shard, Stage(s_open, ManyKeys()));
        ScanRequest own = Scan(0, s_rows, entriesMax: 2) with { Staged = new(s_open.Id, Sequence: 1) };
        Assert.That((await SendAsync(shard, own)).Entries.Select(static each => NameOf(each.Key)), Is.EqualTo(ManyKeys()[..2]));
        await SendAsync(shard, Stage(s_open with { Phase = StagedPhase.Ended }));
        Assert.That(ListEntries(shard[2].Engine, StagedKey.All), Has.Count.InRange(1, 1_000));
        await SendAsync(shard, own, ShardStatus.Conflict);
        await SendAsync(shard, Stage(s_open with { Round = 2 }, "a"), ShardStatus.Conflict);
        shard.Group.Elect(shard[2].Replica);
        await TestData.UntilAsync(() => shard[2].IsServing, "the next leader serves");
        shard[2].ReviewStaged();
        await UntilGoneAsync(shard);
    }

    [Test]
    public async Task R89_The_next_leader_publishes_the_rest_and_the_published_writes_take_no_space_meanwhile()
    {
        await using ScriptedShard shard = await OpenWithoutRangeTombstonesAsync();
        await SendAsync(shard, Stage(s_open with { Phase = StagedPhase.Prepared, Commit = shard.Oracle.Take() }, ManyKeys()));
        shard[1].Publisher.StepsLeft = 1;
        await CommitAsync(shard, s_open);
        await TestData.UntilAsync(() => shard[1].Publisher.StepsLeft == 0 && shard[2].Staged[0].Round == 2, "one step is published");
        Assert.That(ListVersions(shard[2].Engine).Split(' ').Length + ListEntries(shard[2].Engine, StagedKey.All).Count, Is.EqualTo(2_100));
        shard.Group.Elect(shard[2].Replica);
        await TestData.UntilAsync(() => shard[2].IsServing, "the next leader serves");
        shard[2].ReviewStaged();
        await UntilGoneAsync(shard);
        Assert.That(ListVersions(shard[2].Engine).Split(' '), Is.EqualTo(ManyKeys().Select(static key => $"{key}=v")));
    }

    [Test]
    public async Task R92_The_earliest_prepared_transaction_holds_back_the_feeds_and_the_history_limit()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Oracle.AdvanceTo(new(100));
        foreach (ulong at in new ulong[] { 60, 50, 70 })
            await SendAsync(shard, Stage(s_open with { Id = new(0, at), Phase = StagedPhase.Prepared, Commit = new(at) }, $"k{at}"));
        await SendAsync(shard, Stage(s_open with { Commit = new(10) }, "open"));
        ShardResponse page = await SendAsync(shard, new ChangesRequest
        {
            Watch = NewId(),
            Range = s_rows,
            Slots = SlotRange.All,
            After = new(1),
            UpTo = shard.Oracle.Take(),
            BytesMax = 100,
        });
        Assert.That((page.Timestamp.Value, page.Lock?.Transaction.Low, ChangePage.Read(page.Value).Count), Is.EqualTo((49UL, 50UL, 0)));
        await shard[1].RaiseHistoryLimitAsync(Timestamp.Max, default);
        Assert.That(shard[1].HistoryLimit.Value, Is.EqualTo(49));
    }

    [Test]
    public async Task R86_Only_a_leader_that_is_sure_to_lead_returns_staged_writes()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await SendAsync(shard, Stage(s_open, "a"));
        ScanRequest own = Scan(0, s_rows) with { Staged = new(s_open.Id, Sequence: 1) };
        Assert.That((await shard[1].ExecuteAsync(new ShardCall(new(1), new(5), own), default)).Status, Is.EqualTo(ShardStatus.WrongShard));
        shard.Group.Elect(shard[2].Replica, deposeOthers: false);
        Assert.That((await shard[1].ExecuteAsync(own, default)).Status, Is.EqualTo(ShardStatus.NotLeader));
    }

    private static string[] ManyKeys() => [.. Enumerable.Range(0, 2_100).Select(static i => $"k{i:D4}")];

    // The first leader publishes nothing until a test lets it.
    private static async Task<ScriptedShard> OpenWithoutRangeTombstonesAsync()
    {
        ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: static options => options with { StorageEngine = new HookedEngineFactory(options.StorageEngine) });
        shard[1].Publisher.StepsLeft = 0;
        return shard;
    }

    private static WriteRequest Stage(StagedTransaction record, params string[] keys)
    {
        ArrayBufferWriter<byte> value = new();
        value.Write<byte>([0]);
        SentWrites.Append(value, sequence: 1, level: 0, Bytes("v"), lifeMilliseconds: 0);
        KeyWrite anchor = StagingRequests.AnchorOf(record, SlotRange.All);
        return new()
        {
            Step = WriteStep.Stage,
            Id = record.Id,
            KnownTimestamp = default,
            Writes = [anchor, .. keys.Select(key => new KeyWrite(TableKey(key), value.WrittenMemory))],
        };
    }

    private static Task<ShardResponse> CommitAsync(ScriptedShard shard, StagedTransaction record) =>
        SendAsync(shard, Stage(record with { Phase = StagedPhase.Committed, Commit = shard.Oracle.Take() }));

    private static async Task UntilGoneAsync(ScriptedShard shard)
    {
        await TestData.UntilAsync(() => shard.Replicas.All(static each => !each.HasStagedWrites), "the record is gone");
        Assert.That(ListEntries(shard[2].Engine, StagedKey.All), Is.Empty);
        Assert.That(ListEntries(shard[2].Engine, StagedTransaction.RecordKeys), Is.Empty);
    }
}
