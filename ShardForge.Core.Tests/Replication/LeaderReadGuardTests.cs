using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests what every kind of read at a leader must wait for or be refused by, and the read leases that a leader grants.</summary>
internal sealed class LeaderReadGuardTests
{
    [Test]
    public async Task R07_Every_kind_of_read_waits_for_a_write_in_flight(
        [Values(ShardStatus.Ok, ShardStatus.NotLeader, ShardStatus.TimedOut)] ShardStatus end)
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { KeyLeaseHolders = new Holders() });
        Timestamp start = (await ExpectAsync(shard, Write("old", Row(0), Row(1)))).Timestamp;
        await ExpectAsync(shard, RowLocksOf(NewId(), RowLockStep.Heartbeat));
        await HoldInLogAsync(shard, Write("new", Row(1)));
        using CancellationTokenSource cancellation = new();
        ShardRequest[] requests = ReadsOfRowOne(start, shard.Oracle.Take());
        Task<ShardResponse>[] reads = [.. requests.Select(request => SendAsync(shard, request, cancellation.Token))];
        await AssertWaitsAsync(reads);

        if (end == ShardStatus.Ok)
            ResumeCommits(shard);
        else if (end == ShardStatus.NotLeader)
            ElectSecond(shard);
        else
            await cancellation.CancelAsync();

        foreach ((ShardRequest request, ShardResponse read) in requests.Zip(await Task.WhenAll(reads)))
        {
            bool conflicts = end == ShardStatus.Ok && request is ValidateRequest;
            Assert.That(read.Status, Is.EqualTo(conflicts ? ShardStatus.Conflict : end), $"{request}");
            if (read.Status == ShardStatus.Ok)
                Assert.That(Text(read.RowLocks?.Results[^1].Value ?? read.Value ?? read.Entries[^1].Value), Does.EndWith("new"));
        }
    }

    [Test]
    public async Task R08_Nothing_is_answered_from_the_state_of_a_leader_that_is_cut_off_or_has_an_outdated_range([Values] bool isCutOff)
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { KeyLeaseHolders = new Holders() });
        Timestamp at = (await ExpectAsync(shard, Write("old", Row(0), Row(1)))).Timestamp;
        (shard.Group[shard.Leader.Replica].LeaseIsValid, shard.Group[shard.Leader.Replica].ReachesMajority) = (!isCutOff, !isCutOff);
        Epoch epoch = isCutOff ? default : new Epoch(7);
        ShardRequest[] requests =
        [
            .. ReadsOfRowOne(at, at),
            .. isCutOff ? [new PingRequest(), Question(TransactionRequestKind.Close, default)] : Array.Empty<ShardRequest>(),
            Question(TransactionRequestKind.Status, NewId(), Row(5)),
            Question(TransactionRequestKind.Heartbeat, NewId(), Row(5)),
            RowLocksOf(NewId(), RowLockStep.Heartbeat),
            StepOf(Prewrite("v", Row(5)), WriteStep.Resolve, key: 0, at),
            StepOf(Prewrite("v", Row(5)), WriteStep.Decide, key: 0, at),
            CompareAndSet("k", "expected", "v"),
            Write("12345678", Row(0)) with { Change = ValueChange.Add },
        ];
        foreach (ShardRequest request in requests)
        {
            ShardResponse response =
                await shard.Leader.ExecuteAsync(new ShardCall(shard.Leader.Shard, epoch, request), CancellationToken.None);
            Assert.That(response.Status, Is.EqualTo(isCutOff ? ShardStatus.NotLeader : ShardStatus.WrongShard), $"{request}");
        }

        Assert.That(shard.Leader.TryGetNow(Row(0), epoch, out _) || shard.Leader.TryGetBeside(Row(0), epoch, NewId(), out _), Is.False);
        Assert.That(shard.Leader.TryLockNow(LockOf(NewId(), Row(6)), epoch), Is.Null);
        Assert.That(shard.Leader.TableLeases.Grant("a", at, [RowsOf()], out _), Is.EqualTo(isCutOff ? 0 : 1));
        Assert.That(await PromiseAsync(shard, at) is null, Is.EqualTo(isCutOff));
    }

    [Test]
    public async Task R06_A_write_whose_timestamp_was_issued_before_a_read_commits_above_that_read([Range(0, 8)] int kind)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Timestamp start = (await ExpectAsync(shard, Write("old", Row(0), Row(1)))).Timestamp;
        (shard.Oracle.Holds, shard.Oracle.ChoosesWhenAsked) = (true, true);
        Task<ShardResponse> writing = SendAsync(shard, Write("new", Row(1), Row(2)));
        await TestData.UntilAsync(() => shard.Oracle.AskingCount == 1, "the write's request to the oracle");
        shard.Oracle.Holds = false;
        Timestamp at = await shard.Leader.Options.Timestamps.NextAsync(CancellationToken.None);

        WriteRequest serializable = Write("v", Row(1, table: 101)) with { Start = start };
        ShardRequest[] reads =
        [
            .. ReadsOfRowOne(start, at)[..5],
            Question(TransactionRequestKind.Close, default) with { Timestamp = at },
            serializable with { ReadKeys = [Row(0), Row(2)] },
            serializable with { ReadRanges = [RowsOf()] },
        ];
        if (kind == reads.Length)
            Assert.That(await PromiseAsync(shard, at), Is.Not.Null);
        else
            at = Timestamp.Later(at, (await ExpectAsync(shard, reads[kind])).Timestamp);
        shard.Oracle.Answer();
        Assert.That((await writing).Timestamp, Is.GreaterThan(at));
    }

    [Test]
    public async Task R80_A_promise_covers_the_writes_in_flight_and_takes_effect_with_its_index_and_in_its_epoch()
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { ClosedLag = TimeSpan.FromHours(1) });
        shard.Group[shard[2].Replica].HoldsApplies = true;
        await HoldInLogAsync(shard, Write("new", Row(1)));
        Timestamp at = await shard.Leader.Options.Timestamps.NextAsync(CancellationToken.None);
        Assert.That(await PromiseAsync(shard, at, waitsForWrites: false), Is.Null);
        Task<ReadPromise?> promising = PromiseAsync(shard, at);
        await AssertWaitsAsync(promising);
        ResumeCommits(shard);
        ReadPromise promise = (await promising)!;
        Assert.That(await PromiseAsync(shard, at.Next), Is.Null, "the oracle has not issued this timestamp");

        ShardCall read = new GetRequest { Key = Row(1), ReadAt = at }.To(shard: 1);
        shard[3].Barrier.Note(promise with { Epoch = new Epoch(7) });
        ShardResponse closed = await ExpectAsync(shard, Question(TransactionRequestKind.Close, default) with { Timestamp = at });
        shard[3].NoteClosed(closed with { Epoch = new Epoch(7) });
        shard[2].Barrier.Note(promise);
        Assert.That(new[] { shard[2].ReadClosed(read), shard[3].ReadClosed(read) }, Is.All.Null);
        shard.Group[shard[2].Replica].HoldsApplies = false;
        await TestData.UntilAsync(() => shard[2].ClosedTimestamp >= at, "the promise");
        Assert.That(Text(shard[2].ReadClosed(read)?.Value), Is.EqualTo("new"));
        Assert.That(shard[2].ReadClosed(read with { Epoch = new Epoch(7) }), Is.Null);
    }

    [Test]
    public async Task A_cached_version_is_not_served_after_a_write_or_to_an_earlier_snapshot_or_by_a_later_leadership()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        KnownVersion known = new(Row(1));
        Timestamp first = (await ExpectAsync(shard, Write("1", Row(1)))).Timestamp;
        Assert.That(Read(Timestamp.Max), Is.EqualTo("1"));
        WriteRequest second = Write("2", Row(1));
        Task<ShardResponse> writing = await HoldInLogAsync(shard, second);
        Assert.That(Read(Timestamp.Max), Is.EqualTo("unknown"));
        Assert.That(shard.Leader.TryGetBeside(Row(1), default, NewId(), out _), Is.False);
        Assert.That(shard.Leader.TryGetBeside(Row(1), default, second.Id, out _), Is.True);
        ResumeCommits(shard);
        await writing;
        Assert.That(new[] { Read(Timestamp.Max), Read(first), Read(Timestamp.Max) }, Is.EqualTo(new[] { "2", "1", "2" }));

        ElectSecond(shard);
        await ExpectAsync(shard, Write("3", Row(1)));
        shard.Group.Elect(shard[1].Replica);
        await ExpectAsync(shard, new PingRequest());
        Assert.That(Read(Timestamp.Max), Is.EqualTo("3"));

        string? Read(Timestamp at) => shard.Leader.TryGetNow(known, default, at, out byte[]? value) ? Text(value) : "unknown";
    }

    [Test]
    public async Task R96_A_lease_is_granted_only_on_tables_without_a_newer_version_or_a_lock_or_a_registered_write()
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { KeyLeaseHolders = new Holders() });
        Timestamp older = (await ExpectAsync(shard, Write("v", Row(1, table: 100)))).Timestamp;
        Assert.That(shard.Leader.TableLeases.Grant("a", older.Previous, [RowsOf(100)], out _), Is.Zero);
        await ExpectAsync(shard, Prewrite("v", Row(1, table: 101)));
        shard.Oracle.Holds = true;
        Task<ShardResponse> writing = SendAsync(shard, Write("v", Row(1, table: 102)));
        await TestData.UntilAsync(() => shard.Oracle.AskingCount == 1, "the write's request to the oracle");

        KeyRange[] tables = [RowsOf(101), RowsOf(100), RowsOf(102), RowsOf(103)];
        Assert.That(shard.Leader.TableLeases.Grant("a", shard.Oracle.Take(), tables, out _), Is.EqualTo(0b1010));
        shard.Oracle.Holds = false;
        shard.Oracle.Answer();
        await writing;
    }

    [Test]
    public async Task A_write_waits_until_each_holder_has_given_up_its_lease_or_that_has_expired(
        [Values] bool isTable, [Values] bool givesUp)
    {
        Holders holders = new();
        await using ScriptedShard shard = await OpenServingAsync(options => options with { KeyLeaseHolders = holders });
        long begun = Stopwatch.GetTimestamp();
        foreach (string node in new[] { "quick", "slow" })
        {
            if (isTable)
                Assert.That(shard.Leader.TableLeases.Grant(node, shard.Oracle.Take(), [RowsOf(), RowsOf(102)], out _), Is.EqualTo(3));
            else
                await ExpectAsync(shard, new KeyLeaseRequest { Holder = node });
        }

        await ExpectAsync(shard, Write("v", Row(1, table: 101)));
        Assert.That(holders.RevokedCount, Is.Zero);
        using CancellationTokenSource cancellation = new();
        Task<ShardResponse> writing = SendAsync(shard, Write("v", Row(0), Row(1)), cancellation.Token);
        await Task.Delay(10);
        Assert.That(!writing.IsCompleted || MayHaveExpired());
        holders.Slow.SetResult(givesUp);
        if (givesUp)
        {
            Assert.That((await writing).Status, Is.EqualTo(ShardStatus.Ok));
            await ExpectAsync(shard, Write("again", Row(1)));
            Assert.That(holders.RevokedCount == 2 || MayHaveExpired(), "each lease is revoked once");
            return;
        }

        await Task.Delay(10);
        await cancellation.CancelAsync();
        Assert.That((await writing).Status == ShardStatus.TimedOut || MayHaveExpired());
        Assert.That((shard.Leader.WritesUnderWay, shard.Leader.ProposalBytes), Is.EqualTo((0, 0L)));

        // Leases run on the real clock, so on a slow machine the write may rightly find them expired.
        bool MayHaveExpired() => Stopwatch.GetElapsedTime(begun) > 0.75 * (isTable ? TableLeaseGrants.Life : KeyLeaseGrants.Life);
    }

    // Row 1 is the last that each of these reads.
    private static ShardRequest[] ReadsOfRowOne(Timestamp start, Timestamp at)
    {
        ValidateRequest validation = new() { Transaction = NewId(), Start = start, Age = start, Commit = at };
        return
        [
            new GetRequest { Key = Row(1), ReadAt = at },
            new GetManyRequest { Keys = [Row(0), Row(1)], ReadAt = at, BytesMax = 1_000 },
            Scan(at.Value, RowsOf()),
            validation with { ReadKeys = [Row(0), Row(1)] },
            validation with { ReadRanges = [RowsOf(101), RowsOf()] },
            new GetRequest { Key = Row(1) },
            new KeyLeaseRequest { Holder = "quick" },
            LockOf(NewId(), Row(1)),
            RowLocksOf(NewId(), RowLockStep.Try, Row(0), Row(1)),
        ];
    }

    private static async Task<ReadPromise?> PromiseAsync(ScriptedShard shard, Timestamp at, bool waitsForWrites = true)
    {
        using Deadline deadline = new(TimeSpan.FromMinutes(1), shard.Time, CancellationToken.None);
        return await shard.Leader.Barrier.PromiseAsync(at, deadline, waitsForWrites);
    }

    private sealed class Holders : IKeyLeaseHolders
    {
        private int _revokedCount;

        public byte[] Key { get; } = Row(1);

        // This spares the writes the wait for the leases of earlier leaders.
        public bool IsAlone => true;

        public TaskCompletionSource<bool> Slow { get; } = new();

        public int RevokedCount => Volatile.Read(ref _revokedCount);

        public Task<bool> RevokeAsync(string node)
        {
            Interlocked.Increment(ref _revokedCount);
            return node is "slow" ? Slow.Task : Task.FromResult(true);
        }

        public Task<bool> RevokeTableAsync(string node, KeyRange? rows) => RevokeAsync(node);
    }
}
