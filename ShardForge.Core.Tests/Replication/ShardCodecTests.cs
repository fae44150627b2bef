using System.Buffers;
using CsCheck;
using NUnit.Framework;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

internal sealed class ShardCodecTests
{
    private static readonly WriteRequest s_write = new()
    {
        Id = new(0x1122334455667788, 0x99AABBCCDDEEFF00),
        KnownTimestamp = new(0x0102),
        IsRetry = true,
        HasCondition = true,
        Writes = [new KeyWrite(Bytes("k"), Bytes("v"))],
        ExpectedValue = Bytes("e"),
        Start = new Timestamp(5),
        ReadKeys = [Bytes("r")],
        ReadRanges = [KeyRange.Between(Bytes("a"), Bytes("b"))],
    };

    private static readonly WriteRequest s_prewrite = s_write with
    {
        Step = WriteStep.Prewrite,
        Age = new(7),
        Prewrite = new PrewriteSpec { Primary = Bytes("k"), SecondaryKeys = [Bytes("j")], IsExplicit = true },
        IsRetry = false,
        HasCondition = false,
        ExpectedValue = null,
        ReadKeys = [],
        ReadRanges = [],
    };

    private static readonly ValidateRequest s_validate = new()
    {
        Transaction = new(1, 2),
        Start = new(5),
        Age = new(4),
        Commit = new(9),
        ReadKeys = [Bytes("r")],
        ReadRanges = [KeyRange.From(Bytes("a"))],
        Decided = [new DecidedTransaction(new(3, 4), new(8))],
    };

    private static readonly TransactionRequest s_hint = new()
    {
        Question = TransactionRequestKind.Hint,
        Transaction = new(1, 2),
        Keys = [Bytes("j"), Bytes("k")],
        Timestamp = new(9),
    };

    private static readonly GetManyRequest s_many = new()
    {
        Keys = [Bytes("j"), Bytes("")],
        ReadAt = new(9),
        BytesMax = 256,
    };

    private static readonly TransactionRequest s_close =
        s_hint with { Question = TransactionRequestKind.Close, Transaction = default, Keys = [] };

    private static readonly PessimisticLockRequest s_pessimisticLock = new()
    {
        Transaction = new(1, 2),
        Age = new(4),
        Start = new(5),
        MayMove = true,
        Key = Bytes("k"),
    };

    private static readonly WaitRequest s_wait = new() { Waiter = new(1, 2), Age = new(4), Holder = new(3, 4), Key = Bytes("k") };

    private static readonly AdmissionRequest s_admission = new() { Call = new(1, 2), Keys = [5, 6] };

    private static readonly WriteRequest s_lockedAt = s_prewrite with { LockedAt = [new(6)] };

    private static readonly WriteRequest s_expiring = s_write with { Writes = [s_write.Writes[0] with { LifeMilliseconds = 0x0403 }] };

    private static readonly ChangesRequest s_changes = new()
    {
        Watch = new(1, 2),
        Range = KeyRange.From(Bytes("a")),
        Slots = new(1, 0x203),
        After = new(5),
        UpTo = new(9),
        BytesMax = 256,
    };

    private static readonly WatchRequest s_watch = new()
    { Step = WatchStep.Wait, Watch = new(1, 2), Slots = SlotRange.All, After = new(5), Milliseconds = 500 };

    // The bytes are the wire format: a change here needs another version.
    [Test]
    public void Each_message_kind_matches_its_version_1_bytes()
    {
        Assert.That(
            Hex(Get("k", at: 9), epoch: 0),
            Is.EqualTo("0101" + "07000000" + "0000000000000000" + "01" + "0900000000000000" + "016B" + "00"));
        Assert.That(Hex(Scan(9, KeyRange.From(Bytes("a")), reverse: true, entriesMax: 2), epoch: 0), Is.EqualTo(
            "0102" + "07000000" + "0000000000000000" + "0161" + "00" + "0900000000000000" + "01" + "02000000" + "00001000" + "00"));
        Assert.That(Hex(s_write), Is.EqualTo(
            "0103" + "07000000" + "0300000000000000" + "8877665544332211" + "00FFEEDDCCBBAA99" + "0201000000000000" + "03" +
            "00" + "00" + "0000000000000000" + "0000000000000000" + "00" + "01" + "016B" + "010176" + "010165" + "010500000000000000"
                + "010172" + "01" + "0161" + "010162"));
        Assert.That(Hex(new ShardResponse { Status = ShardStatus.NotLeader, LeaderNode = "n2", Epoch = new(3), Message = "no" }), Is.EqualTo(
            "0102" + "01026E32" + "0300000000000000" + "01026E6F" + "00" + "0000000000000000" + "00" + "00" + "00" + "00"));
        Assert.That(Hex(new ShardResponse
        {
            Status = ShardStatus.Ok,
            Value = Bytes("v"),
            Timestamp = new(4),
            Entries = [new(Bytes("a"), Bytes("1"))],
            HasMore = true
        }), Is.EqualTo(
            "0101" + "00" + "0000000000000000" + "00" + "010176" + "0400000000000000" + "01" + "0161" + "0131" + "01" + "00" + "00"));
        Assert.That(Hex(s_prewrite), Is.EqualTo(
            "0103" + "07000000" + "0300000000000000" + "8877665544332211" + "00FFEEDDCCBBAA99" + "0201000000000000" + "00" +
            "01" + "00" + "0700000000000000" + "0000000000000000" + "01" + "016B" + "01" + "016A" + "01" + "01" + "016B" + "010176" + "00"
                + "010500000000000000" + "00" + "00"));
        Assert.That(Hex(s_validate), Is.EqualTo(
            "0105" + "07000000" + "0300000000000000" + "0100000000000000" + "0200000000000000" + "0500000000000000" + "0400000000000000"
                + "0900000000000000" + "01" + "0172" + "01" + "0161" + "00" +
            "01" + "0300000000000000" + "0400000000000000" + "0800000000000000"));
        Assert.That(Hex(s_hint), Is.EqualTo("0106" + "07000000" + "0300000000000000" + "03" + "0100000000000000" + "0200000000000000"
            + "0900000000000000" + "02" + "016A" + "016B"));
        Assert.That(Hex(s_many), Is.EqualTo("0107" + "07000000" + "0300000000000000" + "0900000000000000" + "00010000" + "02" + "016A" + "00" + "00"));
        Assert.That(Hex(s_pessimisticLock),
            Is.EqualTo("0108" + "07000000" + "0300000000000000" + "0100000000000000" + "0200000000000000" + "0400000000000000"
            + "0500000000000000" + "01" + "016B" + "00"));
        Assert.That(Hex(s_wait), Is.EqualTo("0109" + "07000000" + "0300000000000000" + "0100000000000000" + "0200000000000000"
            + "0400000000000000" + "0300000000000000" + "0400000000000000" + "016B" + "00"));
        Assert.That(Hex(s_admission),
            Is.EqualTo("010C" + "07000000" + "0300000000000000" + "0100000000000000" + "0200000000000000" + "00" + "02"
            + "0500000000000000" + "0600000000000000"));
        Assert.That(Hex(s_lockedAt), Is.EqualTo(
            "0103" + "07000000" + "0300000000000000" + "8877665544332211" + "00FFEEDDCCBBAA99" + "0201000000000000" + "04" +
            "01" + "00" + "0700000000000000" + "0000000000000000" + "01" + "016B" + "01" + "016A" + "01" + "01" + "016B" + "010176" + "00"
                + "010500000000000000" + "00" + "00" + "0600000000000000"));
        Assert.That(Hex(s_expiring), Is.EqualTo(
            "0103" + "07000000" + "0300000000000000" + "8877665544332211" + "00FFEEDDCCBBAA99" + "0201000000000000" + "0B" +
            "00" + "00" + "0000000000000000" + "0000000000000000" + "00" + "01" + "016B" + "010176" + "010165" + "010500000000000000"
                + "010172" + "01" + "0161" + "010162" + "0304000000000000"));
        Assert.That(((WriteRequest)RoundTrip(s_expiring)).Writes[0].LifeMilliseconds, Is.EqualTo(0x0403));
        Assert.That(Hex(Scan(9, KeyRange.From(Bytes("a")), reverse: true, entriesMax: 2) with { Content = ScanContent.ValuesAndExpiries },
            epoch: 0), Is.EqualTo(
            "0102" + "07000000" + "0000000000000000" + "0161" + "00" + "0900000000000000" + "03" + "02000000" + "00001000" + "00"));
        Assert.That(((ScanRequest)RoundTrip(Scan(9) with { Content = ScanContent.None })).Content, Is.EqualTo(ScanContent.None));
        Assert.That(Hex(s_close), Is.EqualTo("0106" + "07000000" + "0300000000000000" + "06" + "0000000000000000" + "0000000000000000"
            + "0900000000000000" + "00"));
        Assert.That(Hex(s_changes), Is.EqualTo(
            "010A" + "07000000" + "0300000000000000" + "0100000000000000" + "0200000000000000" + "0161" + "00" + "0100" + "0302"
                + "0500000000000000" + "0900000000000000" + "00010000"));
        Assert.That(Hex(s_watch), Is.EqualTo(
            "010B" + "07000000" + "0300000000000000" + "02" + "0100000000000000" + "0200000000000000" + "00" + "00" + "0000" + "FFFF"
                + "0500000000000000" + "F4010000"));
    }

    [Test]
    public void Absent_and_empty_values_stay_distinct()
    {
        WriteRequest request = (WriteRequest)RoundTrip(
            s_write with { ExpectedValue = null, Start = null, Writes = [new KeyWrite(Bytes(""), null)], ReadRanges = [KeyRange.All] });
        Assert.That(
            (request.ExpectedValue, request.Start, request.Writes[0].Value, request.ReadRanges[0]),
            Is.EqualTo(((ReadOnlyMemory<byte>?)null, (Timestamp?)null, (ReadOnlyMemory<byte>?)null, KeyRange.All)));
        request = (WriteRequest)RoundTrip(s_write with { ExpectedValue = Bytes(""), Writes = [new KeyWrite(Bytes(""), Bytes(""))] });
        Assert.That((request.ExpectedValue!.Value.Length, request.Writes[0].Value!.Value.Length), Is.EqualTo((0, 0)));
        Assert.That(((GetRequest)RoundTrip(Get("k"))).ReadAt, Is.Null);
        Assert.That(((ScanRequest)RoundTrip(Scan(1))).Range, Is.EqualTo(KeyRange.All));
        ArrayBufferWriter<byte> bytes = new();
        ShardCodec.Write(bytes, new ShardResponse { Status = ShardStatus.Ok });
        ShardResponse response = ShardCodec.ReadResponse(bytes.WrittenSpan);
        Assert.That((response.Value, response.LeaderNode, response.Message), Is.EqualTo(((byte[]?)null, (string?)null, (string?)null)));
    }

    [Test]
    public void A_change_page_carries_expiry_times_and_keeps_its_old_format_without_them()
    {
        ChangePage page = new(bytesMax: 100);
        Assert.That(page.TryAdd(new ChangeEvent(new(5), Bytes("a"), Bytes("1"))), Is.True);
        Assert.That(page.TryAdd(new ChangeEvent(new(6), Bytes("b"), null)), Is.True);
        Assert.That(
            Convert.ToHexString(page.ToArray()), Is.EqualTo("0500000000000000" + "0161" + "010131" + "0600000000000000" + "0162" + "00"));
        Assert.That(page.TryAdd(new ChangeEvent(new(7), Bytes("c"), Bytes("2")) { Expiry = new(9) }), Is.True);
        Assert.That(Convert.ToHexString(page.ToArray()), Does.EndWith("0700000000000000" + "0163" + "020132" + "0900000000000000"));
        Assert.That(ChangePage.Read(page.ToArray()).Select(static change => change.Expiry.Value), Is.EqualTo(new ulong[] { 0, 0, 9 }));
    }

    [Test]
    public void A_value_page_ends_when_it_is_full_and_a_corrupt_page_is_rejected()
    {
        ValuePage page = new(bytesMax: 4);
        Assert.That(
            (page.TryAdd(Bytes("larger than the page")), page.TryAdd(null), page.TryAdd(Bytes(""))), Is.EqualTo((true, false, false)));
        page = new(bytesMax: 8);
        Assert.That((page.TryAdd(null), page.TryAdd(Bytes("")), page.TryAdd(Bytes("ab"))), Is.EqualTo((true, true, true)));
        byte[]?[] values = new byte[]?[4];
        Assert.That(ValuePage.Read(page.ToArray(), values), Is.EqualTo(3));
        Assert.That(values, Is.EqualTo(new byte[]?[] { null, Bytes(""), Bytes("ab"), null }));
        byte[] encoded = page.ToArray();
        Assert.That(() => ValuePage.Read(encoded, new byte[]?[2]), Throws.InstanceOf<InvalidDataException>(), "more than were asked for");
        Assert.That(() => ValuePage.Read(encoded.AsSpan(0, encoded.Length - 1), values), Throws.InstanceOf<InvalidDataException>());
        Assert.That(() => ValuePage.Read([], values), Throws.InstanceOf<InvalidDataException>());
    }

    [Test]
    public void Every_truncated_or_extended_message_is_rejected()
    {
        byte[][] messages = [Encode(s_write), Encode(Get("k", at: 9)), Encode(Scan(9)), Encode(s_prewrite), Encode(s_validate),
            Encode(s_hint), Encode(s_many), Encode(s_pessimisticLock), Encode(s_wait), Encode(s_admission), Encode(s_lockedAt),
            Encode(s_expiring), Encode(s_changes), Encode(s_watch), Encode(s_close)];
        foreach (byte[] message in messages)
        {
            for (int length = 0; length < message.Length; length++)
                Assert.That(
                    () => ShardCodec.ReadRequest(message.AsSpan(0, length)), Throws.InstanceOf<InvalidDataException>(),
                    $"{length} bytes of {message.Length}");
            Assert.That(() => ShardCodec.ReadRequest([.. message, 0]), Throws.InstanceOf<InvalidDataException>());
        }
    }

    [Test]
    public void Random_bytes_are_refused_without_any_other_error() =>
        Gen.Byte.Array[0, 80].Sample(bytes =>
        {
            try
            {
                _ = ShardCodec.ReadRequest([1, (byte)(1 + (bytes.Length % 11)), .. bytes]);
            }
            catch (InvalidDataException)
            {
            }

            try
            {
                _ = ShardCodec.ReadResponse([1, 1, .. bytes]);
            }
            catch (InvalidDataException)
            {
            }
        }, iter: 20_000);

    private static byte[] Encode(ShardRequest request, ulong epoch = 3)
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardCodec.Write(bytes, new ShardCall(new(7), new(epoch), request));
        return bytes.WrittenSpan.ToArray();
    }

    private static string Hex(ShardRequest request, ulong epoch = 3) => Convert.ToHexString(Encode(request, epoch));

    private static string Hex(ShardResponse response)
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardCodec.Write(bytes, response);
        return Convert.ToHexString(bytes.WrittenSpan);
    }

    private static ShardRequest RoundTrip(ShardRequest request)
    {
        ShardCall read = ShardCodec.ReadRequest(Encode(request));
        Assert.That((read.Shard, read.Epoch), Is.EqualTo((new ShardId(7), new Epoch(3))));
        Assert.That(Encode(read.Request), Is.EqualTo(Encode(request)));
        return read.Request;
    }
}
