using System.Collections;
using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Types;

/// <summary>An immutable list to which items are appended in amortized constant time. Safe for concurrent use.</summary>
/// <remarks>
/// A list is a prefix of a buffer. The first append to a list claims the places after it, and the longer list shares the buffer. A second
/// append to the same list finds those places taken, and copies. So a loop that extends one value takes linear time.
/// </remarks>
internal sealed class SharedList<T> : IReadOnlyList<T>
{
    private readonly T[] _buffer;
    private readonly StrongBox<int> _used;

    private SharedList(T[] buffer, StrongBox<int> used, int count) => (_buffer, _used, Count) = (buffer, used, count);

    /// <summary>Takes over an array. It has no room to spare, because most values are never extended again.</summary>
    public SharedList(T[] items)
        : this(items, new StrongBox<int>(items.Length), items.Length)
    {
    }

    public int Count { get; }

    public T this[int index] => AsSpan()[index];

    public ReadOnlySpan<T> AsSpan() => new(_buffer, 0, Count);

    /// <summary>Returns the items in an array, which must not be changed.</summary>
    public T[] AsArray() => Count == _buffer.Length ? _buffer : _buffer[..Count];

    public SharedList<T> Extend(ReadOnlySpan<T> added)
    {
        int count = Count + added.Length;
        bool shares = count <= _buffer.Length && Interlocked.CompareExchange(ref _used.Value, count, Count) == Count;

        // Only the longest list of a buffer is likely to be extended again, so only that one gets room to grow.
        T[] buffer = shares ? _buffer : new T[_used.Value == Count ? count + (count / 2) : count];
        if (!shares)
            AsSpan().CopyTo(buffer);
        added.CopyTo(buffer.AsSpan(Count));
        return new SharedList<T>(buffer, shares ? _used : new StrongBox<int>(count), count);
    }

    public IEnumerator<T> GetEnumerator() => new ArraySegment<T>(_buffer, 0, Count).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
