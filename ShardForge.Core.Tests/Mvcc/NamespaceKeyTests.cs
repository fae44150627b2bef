using CsCheck;
using NUnit.Framework;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Mvcc;

/// <summary>
/// Tests the keys of the library's own namespaces: their bytes, and that no range reaches from one namespace into another.
/// </summary>
internal sealed class NamespaceKeyTests
{
    private static readonly Gen<byte[]> s_bytes = Gen.OneOf(Gen.Int[0, 4].Select(i => (byte)(i < 3 ? i : 251 + i)), Gen.Byte).Array[0, 6];

    // Generates keys and bounds around the position of the reserved namespaces among the user's keys.
    private static readonly Gen<byte[]> s_userKeys = Gen.OneOf(
        s_bytes,
        Gen.Int[0, 6].Select(length => NamespaceKey.Reserved.Start[..length].ToArray()),
        s_bytes.Select(static rest => (byte[])[.. NamespaceKey.Reserved.End.Span, .. rest]));

    private static readonly Gen<byte[]> s_rows =
        Gen.Select(s_bytes, Gen.UShort, static (bytes, slot) => NamespaceKey.Create(KeyNamespace.Tables, bytes, new Slot(slot)));

    // These bytes must never change. They are the key of row 42 of table 108, in requests and in an engine.
    [Test]
    public void A_table_key_matches_the_golden_bytes()
    {
        byte[] key = NamespaceKey.Create(KeyNamespace.Tables, Convert.FromHexString("816C8101812A"), new Slot(0x0D5B));
        Assert.That(Convert.ToHexString(key), Is.EqualTo("994131BC1E1A33" + "01" + "816C8101812A" + "0D5B"));
        Assert.That(PartitionRule.UpTo((byte)'/').SlotOf(key), Is.EqualTo(new Slot(0x0D5B)), "whatever the partition rule says");

        byte[] target = new byte[64];
        int length = MvccKey.WriteVersion(target, key, new(1));
        Assert.That(Convert.ToHexString(target.AsSpan(0, length)), Is.EqualTo("800140" + "816C8101812A0D5B" + "0001" + "FFFFFFFFFFFFFFFE"));
        length = MvccKey.WriteLock(target, key);
        Assert.That(Convert.ToHexString(target.AsSpan(0, length)), Is.EqualTo("800120" + "816C8101812A0D5B" + "0001" + "0000000000000000"));
        key = NamespaceKey.Create(KeyNamespace.Tables, [], new Slot(1));
        length = MvccKey.WriteOperation(target, key, OperationRecordKind.Decision, new(0x0102030405060708, 0x090A0B0C0D0E0F10));
        string expected = "800130" + "00FF01" + "0001" + "02" + "0102030405060708090A0B0C0D0E0F10";
        Assert.That(Convert.ToHexString(target.AsSpan(0, length)), Is.EqualTo(expected));
    }

    [Test]
    public void Encoded_keys_round_trip() =>
        Gen.Select(s_rows, Gen.ULong).Sample((row, timestamp) =>
        {
            byte[] encoded = Version(row, timestamp), read = new byte[encoded.Length];
            byte[] again = NamespaceKey.Create(NamespaceKey.NamespaceOf(row), NamespaceKey.BytesOf(row), NamespaceKey.SlotOf(row));
            return MvccKey.TryReadVersion(encoded, read, out int length, out Timestamp its) && its.Value == timestamp
                && read.AsSpan(0, length).SequenceEqual(row) && again.AsSpan().SequenceEqual(row);
        });

    [Test]
    public void A_malformed_version_key_is_rejected() =>
        Gen.Select(Gen.Byte, s_bytes, s_bytes).Sample((space, first, second) =>
        {
            // Truncated keys and invalid escapes must give a result without reading out of bounds.
            byte[] key = [0x80, 1, space, .. first, .. second];
            bool isOne = MvccKey.TryReadVersion(key, new byte[key.Length], out _, out _);
            return !isOne || space == (byte)KeySpace.Version;
        });

    [Test]
    public void A_range_of_user_keys_holds_no_row_and_all_of_its_keys() =>
        Gen.Select(s_userKeys, s_userKeys, s_userKeys, s_rows).Sample((start, end, key, row) =>
        {
            KeyRange[] ranges = [KeyRange.Between(start, end), KeyRange.From(start), KeyRange.All, KeyRange.Between(start, row)];
            return ranges.All(range => Holds(range, key) == range.Contains(key) && !Holds(range, row));
        });

    [Test]
    public void A_range_of_rows_holds_no_user_key_and_all_of_its_rows() =>
        Gen.Select(s_rows, s_rows, s_rows, s_userKeys).Sample((start, end, row, key) =>
        {
            KeyRange[] ranges =
            [
                KeyRange.Between(start, end), KeyRange.From(start),
                KeyRange.Between(start, NamespaceKey.Reserved.End), KeyRange.Between(start, key),
                NamespaceKey.Prefix(KeyNamespace.Tables, []), NamespaceKey.Prefix(KeyNamespace.Tables, NamespaceKey.BytesOf(start)),
                NamespaceKey.Between(KeyNamespace.Tables, NamespaceKey.BytesOf(start), NamespaceKey.BytesOf(end)),
            ];
            return ranges.All(range => Holds(range, row) == range.Contains(row) && !Holds(range, key));
        });

    [Test]
    public async Task Iterating_a_key_space_covers_it_in_all_namespaces_and_nothing_else()
    {
        await using IStorageEngine engine = await StorageEngines.InMemory().OpenAsync(new StorageEngineContext());
        string[] versions = ["4061", "4062", "80014061", "80014062", "80054061", "80FF4061"];
        string[] others = ["1001", "2061", "3061", "80012061", "80013061", "80013062", "80032061", "80FF6061"];
        StorageBatch batch = new();
        foreach (string key in versions.Concat(others))
            batch.Put(Convert.FromHexString(key), []);
        await engine.WriteAsync(batch, StorageDurability.Buffered);

        Assert.That(Walk(engine, null), Is.EqualTo(versions));
        for (int i = 0; i < versions.Length; i++)
            Assert.That(Walk(engine, versions[i]), Is.EqualTo(versions[i..]), versions[i]);
        Assert.That(Walk(engine, "40FF"), Is.EqualTo(versions[2..]));
        Assert.That(Walk(engine, "80014063"), Is.EqualTo(versions[4..]));
    }

    // Checks that the range gives the same answer for the key in memory and for its engine key.
    private static bool Holds(KeyRange range, byte[] key)
    {
        bool holds = range.ContainsOfNamespace(key);
        Assert.That(MvccKey.VersionRange(range).Contains(Version(key, 1)), Is.EqualTo(holds));
        return holds;
    }

    private static List<string> Walk(IStorageEngine engine, string? from)
    {
        using SpaceCursor cursor = new(engine, KeySpace.Version);
        List<string> met = [];
        for (bool any = from is null ? cursor.MoveNext() : cursor.Seek(Convert.FromHexString(from)); any; any = cursor.MoveNext())
            met.Add(Convert.ToHexString(cursor.Key));
        return met;
    }

    private static byte[] Version(byte[] userKey, ulong timestamp)
    {
        byte[] key = new byte[MvccKey.BytesMax(userKey.Length)];
        return key[..MvccKey.WriteVersion(key, userKey, new(timestamp))];
    }
}
