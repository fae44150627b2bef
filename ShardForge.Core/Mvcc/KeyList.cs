using System.Collections;
using ShardForge.Common;

namespace ShardForge.Mvcc;

/// <summary>The other keys of a transaction, as its primary's lock and its decision store them.</summary>
/// <remarks><code>list | count varint | (length varint | key)... |</code>
/// There may be hundreds of thousands, and only the recovery of an abandoned transaction looks at them: the bytes are taken apart at the
/// first look. Immutable.</remarks>
internal sealed class KeyList : IReadOnlyList<byte[]>
{
    private readonly byte[] _encoded;
    private byte[][]? _keys;

    private KeyList(byte[] encoded) => _encoded = encoded;

    /// <summary>A list without keys.</summary>
    public static ReadOnlySpan<byte> None => [0];

    public int Count => Keys.Length;

    private byte[][] Keys => _keys ??= Split(_encoded);

    public byte[] this[int index] => Keys[index];

    /// <summary>Copies what <see cref="Take"/> has returned.</summary>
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

    /// <summary>Cuts a list off the beginning of some bytes.</summary>
    /// <exception cref="InvalidDataException">The bytes end inside the list.</exception>
    public static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> source)
    {
        ReadOnlySpan<byte> whole = source;
        for (int count = TakeCount(ref source); count > 0; count--)
            SizedBytes.Take(ref source);
        return whole[..^source.Length];
    }

    /// <summary>The keys of what <see cref="Take"/> has returned.</summary>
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
            throw new InvalidDataException("A lock or a decision ends inside its list of keys.");
        source = source[countBytes..];
        return (int)count;
    }
}
