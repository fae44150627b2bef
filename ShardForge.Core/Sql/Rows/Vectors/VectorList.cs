using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A node of a vector index's tree: a centre, and the codes of the points near it. Rows are at level 0.</summary>
/// <remarks>
/// A list is stored under two keys. Changes go into the short tail, so that the body is rewritten only after many of them.
/// <code>
/// body    | level 4 | length of the centre 4 | centre | entry … |                 all numbers are little-endian
/// tail    | count 4 | offset of a removed entry in the body 4 … | entry … |
/// entry   | bytes of the member 4 | VectorCode | ListMember |
/// </code></remarks>
internal sealed class VectorList
{
    /// <summary>The root of the tree for points of any length; see <see cref="LengthBands"/> for the others.</summary>
    public const long RootId = 0;

    /// <summary>A list that shrinks below this is dissolved.</summary>
    public const int EntriesMin = 8;

    // The limit in bytes keeps a body off the large object heap.
    private const int EntriesMax = 256, BytesMax = 60 * 1024, TailChangesMax = 24, BodyHeaderBytes = 8;

    private readonly List<int> _removed = [];
    private readonly ReadOnlyMemory<byte> _body;
    private readonly bool _isBodyStored;
    private ReadOnlyMemory<byte> _tail;
    private ArrayBufferWriter<byte>? _added;
    private int _count = -1;

    public VectorList(long id, int level, float[] centre) => (Id, Level, Centre) = (id, level, centre);

    public VectorList(long id, byte[] body, byte[]? tail)
    {
        ReadOnlySpan<int> header = MemoryMarshal.Cast<byte, int>(body.AsSpan(0, BodyHeaderBytes));
        (Id, Level, _isBodyStored) = (id, header[0], true);
        Centre = MemoryMarshal.Cast<byte, float>(body.AsSpan(BodyHeaderBytes))[..header[1]].ToArray();
        _body = body.AsMemory(BodyHeaderBytes + (sizeof(float) * Centre.Length));
        if (tail is null)
            return;
        ReadOnlySpan<int> numbers = MemoryMarshal.Cast<byte, int>(tail.AsSpan());
        _removed.AddRange(numbers.Slice(1, numbers[0]));
        _tail = tail.AsMemory(sizeof(int) * (1 + _removed.Count));
    }

    public long Id { get; }

    public int Level { get; }

    public float[] Centre { get; }

    /// <summary>The bits for each dimension. Centres are few, and short vectors need more bits for the same accuracy.</summary>
    public int Bits => Level > 0 || Centre.Length <= 2 * RandomRotation.Block ? 4 : 2;

    public int Count => _count >= 0 ? _count : _count = CountFrom(GetEnumerator());

    public int Bytes => (sizeof(float) * Centre.Length) + _body.Length + _tail.Length;

    public bool IsFull => Count >= EntriesMax || (Bytes >= BytesMax && Count >= 4 * EntriesMin);

    private int CodeBytes => VectorCode.BytesOf(Centre.Length, Bits);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Enumerator GetEnumerator() => new(_body.Span, CollectionsMarshal.AsSpan(_removed), _tail.Span, CodeBytes);

    public void Add(byte[] member, float[] point)
    {
        _count = Count + 1;
        if (_added is null)
            (_added = new ArrayBufferWriter<byte>()).Write(_tail.Span);
        int bytes = sizeof(int) + CodeBytes + member.Length;
        Span<byte> entry = _added.GetSpan(bytes);
        MemoryMarshal.Write(entry, member.Length);
        VectorCode.Write(entry.Slice(sizeof(int), CodeBytes), point, Centre, Bits);
        member.CopyTo(entry[(sizeof(int) + CodeBytes)..]);
        _added.Advance(bytes);
        _tail = _added.WrittenMemory;
    }

    public void Remove(ReadOnlySpan<byte> member)
    {
        for (Enumerator entries = GetEnumerator(); entries.MoveNext();)
        {
            if (!entries.Current.Member.SequenceEqual(member))
                continue;
            _count = Count - 1;
            int inTail = entries.Offset - _body.Length;
            if (inTail < 0)
                _removed.Insert(~_removed.BinarySearch(entries.Offset), entries.Offset);
            else
                (_tail, _added) = ((byte[])[.. _tail.Span[..inTail], .. _tail.Span[(inTail + entries.Current.Whole.Length)..]], null);
            return;
        }
    }

    /// <summary>Returns whether a member's code is that of this point.</summary>
    public bool HasPoint(byte[] member, float[] point)
    {
        VectorCode.Estimator estimator = new(point, isOfProducts: false);
        estimator.Enter(Centre, Bits);
        foreach (Entry entry in this)
        {
            // For the encoded point itself, only the rounding of that point keeps the estimated distance from being zero.
            if (entry.Member.SequenceEqual(member))
            {
                return Math.Abs(estimator.Score(entry.Code, deviations: 0))
                    <= (0.1f * VectorCode.SquaredOffsetOf(entry.Code)) + VectorCode.RoundingOf(point);
            }
        }

        return false;
    }

    public List<byte[]> ListMembers()
    {
        List<byte[]> members = [];
        foreach (Entry entry in this)
            members.Add(entry.Member.ToArray());
        return members;
    }

    /// <summary>Returns either a new body, which needs no tail, or a new tail for the stored body.</summary>
    public (byte[]? Body, byte[]? Tail) Encode()
    {
        if (_isBodyStored && _removed.Count + CountFrom(new Enumerator([], [], _tail.Span, CodeBytes)) <= TailChangesMax)
            return (null, [.. MemoryMarshal.AsBytes<int>([_removed.Count, .. _removed]), .. _tail.Span]);
        ArrayBufferWriter<byte> body = new(BodyHeaderBytes + Bytes);
        body.Write(MemoryMarshal.AsBytes<int>([Level, Centre.Length]));
        body.Write(MemoryMarshal.AsBytes<float>(Centre));
        foreach (Entry entry in this)
            body.Write(entry.Whole);
        return (body.WrittenSpan.ToArray(), null);
    }

    private static int CountFrom(Enumerator entries)
    {
        int count = 0;
        while (entries.MoveNext())
            count++;
        return count;
    }

    internal readonly ref struct Entry(ReadOnlySpan<byte> whole, int codeBytes)
    {
        public ReadOnlySpan<byte> Whole { get; } = whole;

        public ReadOnlySpan<byte> Code => Whole.Slice(sizeof(int), codeBytes);

        public ReadOnlySpan<byte> Member => Whole[(sizeof(int) + codeBytes)..];
    }

    internal ref struct Enumerator(ReadOnlySpan<byte> body, ReadOnlySpan<int> removed, ReadOnlySpan<byte> tail, int codeBytes)
    {
        private ReadOnlySpan<byte> _rest = body, _tail = tail;
        private ReadOnlySpan<int> _removed = removed;
        private int _bytes;

        public readonly Entry Current => new(_rest[.._bytes], codeBytes);

        /// <summary>The position of the current entry, as if the tail followed the body.</summary>
        public int Offset { get; private set; }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public bool MoveNext()
        {
            while (true)
            {
                Offset += _bytes;
                _rest = _rest[_bytes..];
                if (_rest.IsEmpty)
                {
                    if (_tail.IsEmpty)
                        return false;
                    _rest = _tail;
                    _tail = default;
                }

                _bytes = sizeof(int) + codeBytes + MemoryMarshal.Read<int>(_rest);
                if (_removed.IsEmpty || _removed[0] != Offset)
                    return true;
                _removed = _removed[1..];
            }
        }
    }
}
