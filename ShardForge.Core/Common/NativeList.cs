using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>
/// A growable list in native memory. Large managed arrays would trigger full garbage collections, and a doubling list allocates many of
/// them.
/// </summary>
/// <remarks>
/// The memory is not zeroed. Spans from <see cref="Span"/> and <see cref="Reserve"/> are valid until the list next grows. Not thread-safe.
/// The finalizer covers leaked owners.
/// </remarks>
internal sealed unsafe class NativeList<T> : IDisposable
    where T : unmanaged
{
    // From this size on, Linux maps the memory directly. After glibc has freed one such block, it would serve all smaller ones from the
    // arenas, and keep up to twice that size unused in each.
    private const int MappedBytesMin = 2 * 1024 * 1024;

    private readonly int _firstCapacity;
    private T* _items;
    private int _capacity, _count;

    /// <param name="firstCapacity">The capacity allocated on first use.</param>
    public NativeList(int firstCapacity) => _firstCapacity = firstCapacity;

    ~NativeList() => Free();

    public int Count => _count;

    public Span<T> Span => new(_items, _count);

    public T this[int index]
    {
        get
        {
            Invariant.Check((uint)index < (uint)_count);
            return _items[index];
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(T item)
    {
        if (_count == _capacity)
            Grow(1);
        _items[_count++] = item;
    }

    /// <summary>
    /// Returns the free space after the last item, with room for at least the given number of items. Call <see cref="Advance"/> to add what
    /// was written there.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Span<T> Reserve(int items)
    {
        if (_capacity - _count < items)
            Grow(items);
        return new(_items + _count, _capacity - _count);
    }

    /// <summary>Adds the items that were written into the reserved space.</summary>
    public void Advance(int items)
    {
        Invariant.Check(items >= 0 && items <= _capacity - _count);
        _count += items;
    }

    /// <summary>Empties the list, and frees its memory if the capacity exceeds the given number of items.</summary>
    public void Clear(int keptMax = int.MaxValue)
    {
        _count = 0;
        if (_capacity > keptMax)
            Free();
    }

    public void Dispose()
    {
        Free();
        GC.SuppressFinalize(this);
    }

    private void Grow(int items)
    {
        int itemsMax = Array.MaxLength / sizeof(T);
        long wanted = (long)_count + items;
        if (wanted > itemsMax)
            throw new LimitExceededException(
                "Array.MaxLength", itemsMax, wanted,
                $"A list in memory was to hold {wanted:N0} items; the limit is {itemsMax:N0}. Nothing was added to it.");
        int capacity = (int)Math.Min(itemsMax, Math.Max(wanted, Math.Max(_firstCapacity, 2L * _capacity)));
        if (IsMapped(capacity))
        {
            // Reserved space may already have been written, so the whole capacity is copied.
            T* mapped = (T*)HugePages.Map(BytesOf(capacity));
            NativeMemory.Copy(_items, mapped, BytesOf(_capacity));
            FreeItems();
            _items = mapped;
        }
        else
        {
            _items = (T*)NativeMemory.Realloc(_items, BytesOf(capacity));
        }

        _capacity = capacity;
    }

    private static nuint BytesOf(int capacity) => (nuint)capacity * (nuint)sizeof(T);

    private static bool IsMapped(int capacity) => OperatingSystem.IsLinux() && BytesOf(capacity) >= MappedBytesMin;

    private void FreeItems()
    {
        if (IsMapped(_capacity))
            HugePages.Unmap((byte*)_items, BytesOf(_capacity));
        else
            NativeMemory.Free(_items);
    }

    private void Free()
    {
        FreeItems();
        _items = null;
        _capacity = _count = 0;
    }
}
