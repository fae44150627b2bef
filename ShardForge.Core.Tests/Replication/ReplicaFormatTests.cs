using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>A replica refuses records and requests that are corrupt, contradictory or from a newer build.</summary>
internal sealed class ReplicaFormatTests
{
    private static readonly LockRecord s_lock =
        new() { MinimumCommit = new(5), Transaction = new(1, 2), Start = new(3), Primary = [7], Value = [8] };

    [Test]
    public void A_record_that_is_cut_off_extended_or_of_a_newer_version_is_refused()
    {
        ShardShape shape = new(new Epoch(2), new SlotRange(1, 9), PartitionRule.WholeKey);
        byte[] state = new byte[ReplicaStateRecord.Bytes], held = new byte[HeldHistory.Bytes];
        byte[] decision = new byte[OperationRecord.Bytes + 3];
        new ReplicaStateRecord(new(1), new(2), new(3), new(4)).Write(state);
        new HeldHistory(1, new(2)).Write(held);
        new OperationRecord(IsCommitted: true, new(1), new(2)).WriteWith(decision, KeyList.Encode([[9]]));
        Check(state, static bytes => ReplicaStateRecord.Read(bytes));
        Check(held, static bytes => HeldHistory.Read(bytes));
        Check(decision, static bytes => OperationRecord.ReadOthers(bytes));
        Check(shape.Encode(new(1)), bytes => shape.After(bytes, new(1)));
        Check((s_lock with { LifeMilliseconds = 9 }).Encode(), static bytes => LockRecord.Decode(bytes));
        Check(new StagedTransaction { Id = new(1, 2), Phase = StagedPhase.Open, RolledBack = [(1, 2)] }.Encode(),
            static bytes => StagedTransaction.Decode(bytes));

        static void Check(byte[] record, Action<byte[]> read)
        {
            read(record);
            byte[][] wrong = [.. Enumerable.Range(1, record.Length - 1).Select(end => record[..end]), [.. record, 1], [2, .. record[1..]]];
            foreach (byte[] bytes in wrong) Assert.Throws<InvalidDataException>(() => read(bytes), Convert.ToHexString(bytes));
        }
    }

    [Test]
    public void A_record_with_an_unknown_flag_or_a_value_beside_its_delete_is_refused()
    {
        byte[] locked = s_lock.Encode(), staged = new StagedTransaction { Id = new(1, 2), Phase = StagedPhase.Open }.Encode();
        Action[] reads =
        [
            () => LockRecord.Decode([1, 8, .. locked[2..]]),
            () => LockRecord.Decode([1, 2, .. locked[2..]]),
            () => LockRecord.Decode([1, 4, .. locked[2..], .. new byte[8]]),
            () => StagedTransaction.Decode([1, 5, .. staged[2..]]),
            () => OperationRecord.Read([1, 4, .. new byte[16]]),
            () => OperationRecord.ReadOthers([1, 3, .. new byte[16], 0]),
            () => StagedWrite.Of(1, new byte[] { 4, 0 }),
            () => StagedWrite.Of(1, new byte[] { 2, 0, 1 }),
            () => StagedWrite.Decode(StagedWrite.Empty.Encode().AsMemory(..^1)),
            () => StoredVersion.Decode((byte[])[.. new byte[16], 2], out _),
            () => StoredVersion.Decode((byte[])[.. new byte[16], 1, 9], out _),
        ];
        for (int i = 0; i < reads.Length; i++) Assert.Throws<InvalidDataException>(reads[i].Invoke, $"case {i}");
    }

    [Test]
    public void Locks_share_a_record_only_if_they_differ_in_nothing_but_their_value()
    {
        LockRecord[] others =
        [
            s_lock with { Transaction = new(1, 3) }, s_lock with { MinimumCommit = new(6) }, s_lock with { Start = new(4) },
            s_lock with { IsExplicit = true }, s_lock with { Value = null }, s_lock with { LifeMilliseconds = 1 },
            s_lock with { Primary = [6] }, s_lock with { SecondaryKeys = [[1]] },
        ];
        Assert.That(others.Select(static other => LockView.Read(other.Encode()).IsDescribedBy(s_lock)), Is.All.False);
        Assert.That(LockView.Read(s_lock.Encode()).IsDescribedBy(s_lock.WithoutValue()));
    }

    [Test]
    public void A_request_whose_parts_contradict_each_other_is_refused()
    {
        WriteRequest one = Put("a", "1"), two = Batch([("a", "1"), ("b", "2")]);
        ShardRequest[] requests =
        [
            one with { Step = WriteStep.Publish },
            one with { Step = WriteStep.Prewrite },
            one with { Prewrite = new() { Primary = [1], SecondaryKeys = [] } },
            one with { Step = WriteStep.Resolve, Writes = [] },
            two with { Step = WriteStep.Mark },
            two with { Change = ValueChange.Add },
            one with { Change = ValueChange.Max + 1 },
            one with { Change = ValueChange.Add, HasCondition = true },
            one with { Change = ValueChange.Add, Step = WriteStep.Resolve },
            Put("a", null) with { Change = ValueChange.Add },
            two with { HasCondition = true },
            one with { HasCondition = true, Step = WriteStep.Decide },
            one with { ReadSince = [new(1)] },
            one with { Writes = [one.Writes[0] with { LifeMilliseconds = -1 }] },
            one with { Writes = [new KeyWrite(Bytes("a"), null) { LifeMilliseconds = 1 }] },
            Get("a") with { Staged = new(new(1, 2), 3) },
            Scan(5) with { After = new Timestamp(1) },
            new GetManyRequest { Keys = [], ReadAt = new(1), BytesMax = 1 },
            new KeyLeaseRequest { Holder = "" },
            new WatchRequest { Step = WatchStep.Follow + 1, Watch = default },
            new WatchRequest { Step = WatchStep.Wait, Watch = default, Slots = new(2, 1) },
            new TransactionRequest { Question = TransactionRequestKind.Status, Transaction = default, Keys = [] },
            new TransactionRequest { Question = (TransactionRequestKind)99, Transaction = default, Keys = [Bytes("a")] },
        ];
        for (int i = 0; i < requests.Length; i++)
        {
            ArrayBufferWriter<byte> bytes = new();
            ShardCodec.Write(bytes, requests[i].To(1));
            Assert.Throws<InvalidDataException>(() => ShardCodec.ReadRequest(bytes.WrittenSpan), $"case {i}");
        }
    }

    [TestCase("06 00", typeof(ConfigurationException))]
    [TestCase("00 00", typeof(ConfigurationException))]
    [TestCase("03 09 000000000000000000", typeof(CorruptionException))]
    [TestCase("05 08 0000000000000000", typeof(CorruptionException))]
    [TestCase("03 08 0000000000000000 04 00", typeof(CorruptionException))]
    public async Task R42_A_command_that_cannot_be_applied_stops_every_replica_before_its_entry(string commands, Type fault)
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        byte[] entry = [1, .. new byte[ShardEntry.HeaderBytes - 1], .. commands.Split(' ').SelectMany(Convert.FromHexString)];
        Assert.That(shard.Group[shard[1].Replica].TryPropose(shard.Group.Term, entry, out LogIndex index));
        Assert.That(shard.Replicas.Select(static each => (each.Fault?.GetType(), each.AppliedIndex.Next)), Is.All.EqualTo((fault, index)));
    }
}
