using ShardForge.Common;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The working memory of one match or ranking. Each thread reuses one, so that neither allocates.</summary>
internal sealed class WorkStack
{
    private const int KeptMax = 16 * 1_024;

    [ThreadStatic]
    private static WorkStack? s_ofThread;

    private long[] _items = new long[256];

    /// <summary>The number of items. Setting it drops the later ones.</summary>
    public int Count { get; set; }

    public ref long this[int index] => ref _items[index];

    /// <summary>Returns this thread's stack, emptied. The caller must be done with it before anything else asks for it.</summary>
    public static WorkStack OfThread()
    {
        WorkStack stack = s_ofThread is { _items.Length: <= KeptMax } kept ? kept : s_ofThread = new WorkStack();
        stack.Count = 0;
        return stack;
    }

    public void Push(long item)
    {
        if (Count == _items.Length)
        {
            Texts.CheckSize(Count * 8L);
            Array.Resize(ref _items, Count * 2);
        }

        _items[Count++] = item;
    }

    /// <summary>Returns the items from an index on. The span is valid until the next push.</summary>
    public Span<long> From(int start) => _items.AsSpan(start, Count - start);

    /// <summary>Sorts the items from an index on, and drops the duplicates among them.</summary>
    public void SortDistinct(int start) => Count = start + SortedSpan.SortDistinct(From(start)).Length;
}
