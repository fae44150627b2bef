using System.Collections;
using ShardForge.Common;

namespace ShardForge.Mvcc;

/// <summary>A transaction's secondary keys (all but the primary key), as stored in the primary's lock and decision record.</summary>
/// <remarks>
/// <code>list | count varint | (length varint | key)... |</code>
/// The list may hold hundreds of thousands of keys and is needed only to recover an abandoned transaction, so it is decoded on first
/// access. Immutable.
/// </remarks>
internal sealed class KeyList : IReadOnlyList<byte[]>
{
    private readonly byte[] _encoded;
    private byte[][]? _keys;

    private KeyList(byte[] encoded) => _encoded = encoded;

    /// <summary>The encoding of an empty list.</summary>
    public static ReadOnlySpan<byte> None => [0];

    public int Count => Keys.Length;

    private byte[][] Keys => _keys ??= Split(_encoded);

    public byte[] this[int index] => Keys[index];

    /// <summary>Copies an encoded list, as returned by <see cref="Take"/>, without decoding its keys yet.</summary>
    public static IReadOnlyList<byte[]> Decode(ReadOnlySpan<byte> list) =>
        list.SequenceEqual(None) ? Array.Empty<byte[]>() : new KeyList(list.ToArray());

    public static ReadOnlySpan<byte> Encode(IReadOnlyList<byte[]> keys)
    {
        if (keys is KeyList list)
            return list._encoded;
        if (keys.Count == 0)
            return None;
        int bytes = Varint.Length((ulong)keys.Count);
        for (int i = 0; i < keys.Count; i++)
            bytes += SizedBytes.Length(keys[i]);
        byte[] encoded = GC.AllocateUninitializedArray<byte>(bytes);
        Span<byte> rest = encoded.AsSpan(Varint.Write(encoded, (uint)keys.Count));
        for (int i = 0; i < keys.Count; i++)
            SizedBytes.Write(ref rest, keys[i]);
        Invariant.Check(rest.IsEmpty);
        return encoded;
    }

    /// <summary>Returns the encoded list at the start of the source, and advances the source past it.</summary>
    /// <exception cref="InvalidDataException">The bytes end inside the list.</exception>
    public static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> source)
    {
        ReadOnlySpan<byte> whole = source;
        for (int count = TakeCount(ref source); count > 0; count--)
            SizedBytes.Take(ref source);
        return whole[..^source.Length];
    }

    /// <summary>Decodes the keys of a list returned by <see cref="Take"/>.</summary>
    public static byte[][] Split(ReadOnlySpan<byte> list)
    {
        byte[][] keys = new byte[TakeCount(ref list)][];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = SizedBytes.Take(ref list).ToArray();
        Invariant.Check(list.IsEmpty);
        return keys;
    }

    public IEnumerator<byte[]> GetEnumerator() => ((IEnumerable<byte[]>)Keys).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private static int TakeCount(scoped ref ReadOnlySpan<byte> source)
    {
        if (!Varint.TryRead(source, out uint count, out int countBytes) || count > source.Length)
            throw new InvalidDataException("A lock or decision record is corrupt: it ends inside its list of keys.");
        source = source[countBytes..];
        return (int)count;
    }
}
