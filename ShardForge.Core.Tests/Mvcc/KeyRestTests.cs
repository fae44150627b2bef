using ShardForge.Mvcc;
using static ShardForge.Tests.Replication.ReplicaContents;

namespace ShardForge.Tests.Mvcc;

/// <summary>Tests the decoding of what follows a prefix in an engine key, for all short keys of the bytes that escaping uses.</summary>
internal sealed class KeyRestTests
{
    private static readonly byte[][] s_rests = [.. All(4).Order(ByteOrder.Instance)];

    [Test]
    public void The_rest_of_a_key_is_read_from_behind_a_prefix_that_has_zeros()
    {
        byte[] prefix = [0, 5, 0], start = new byte[32], rest = new byte[32];
        int length = MvccKey.WriteStart(start, prefix);
        foreach (byte[] expected in s_rests)
        {
            byte[] key = VersionKey([.. prefix, .. expected], 7);
            Assert.That(key.AsSpan().StartsWith(start.AsSpan(0, length)));
            Assert.That(MvccKey.TryReadRest(key.AsSpan(length), rest, out int restBytes) ? rest[..restBytes] : null, Is.EqualTo(expected));
            Assert.That(MvccKey.ReadBound(key.AsSpan(length)), Is.EqualTo(expected));
        }
    }

    [Test]
    public void Later_bytes_never_give_an_earlier_bound() => Assert.That(
        s_rests.Select(static it => MvccKey.ReadBound(it).ToArray()), Is.Ordered.Using<byte[]>((IComparer<byte[]>)ByteOrder.Instance));

    private static IEnumerable<byte[]> All(int length) => length == 0 ? [[]]
        : All(length - 1).SelectMany(static rest => new byte[][] { [0, .. rest], [1, .. rest], [255, .. rest] }).Append([]);
}
