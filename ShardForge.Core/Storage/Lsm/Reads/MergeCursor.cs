using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// A merging iterator: a binary heap of cursors, with the smallest entry on top when moving forward and the largest when moving backward.
/// </summary>
/// <remarks>
/// No two cursors may have the same (key, trailer). Owns the cursors. Not thread-safe. A step compares the top cursor with its children, by
/// the first eight key bytes where possible, and reorders the heap only if the top has changed. With one cursor left, nothing is compared.
/// </remarks>
internal sealed class MergeCursor : EntryCursor
{
    private EntryCursor[] _cursors, _heap;
    private int _cursorCount, _count;
    private bool _backward;

    // The better child of the top, as long as only the top has moved, or 0. The keys of one table begin alike, so each comparison counts.
    private int _runnerUp;

    public MergeCursor(EntryCursor[] cursors)
    {
        _cursors = cursors;
        _cursorCount = cursors.Length;
        _heap = new EntryCursor[cursors.Length];
    }

    /// <summary>
    /// Switches to the first <paramref name="count"/> cursors of an array, which the caller must not modify. The previous cursors are not
    /// disposed.
    /// </summary>
    public void Open(EntryCursor[] cursors, int count)
    {
        _cursors = cursors;
        _cursorCount = count;
        if (_heap.Length < count)
            _heap = new EntryCursor[cursors.Length];
        _count = 0;
        Invalidate();
    }

    public override void SeekFirst()
    {
        foreach (EntryCursor cursor in Cursors)
            cursor.SeekFirst();
        Rebuild(backward: false);
    }

    public override void SeekLast()
    {
        foreach (EntryCursor cursor in Cursors)
            cursor.SeekLast();
        Rebuild(backward: true);
    }

    public override void Seek(ReadOnlySpan<byte> key, ulong trailer)
    {
        if (_cursorCount > 1)
        {
            foreach (EntryCursor cursor in Cursors)
                cursor.PrepareSeek(key, trailer);
        }

        foreach (EntryCursor cursor in Cursors)
            cursor.Seek(key, trailer);
        Rebuild(backward: false);
    }

    /// <summary>Seeks forward from the current entry. Only the cursors that stand before the target have to move.</summary>
    /// <remarks>The rows of a SQL table are often all in one sorted run, so the other runs already stand on a later table.</remarks>
    public void SkipTo(ReadOnlySpan<byte> key, ulong trailer)
    {
        Invariant.Check(!_backward);
        while (IsValid && EntryTrailer.Compare(Key, Trailer, key, trailer) < 0)
        {
            // A row that has many versions in the newest run usually has only one in an older run.
            EntryCursor top = _heap[0];
            top.MoveNext();
            if (top.IsValid && EntryTrailer.Compare(top.Key, top.Trailer, key, trailer) < 0)
            {
                top.PrepareSeek(key, trailer);
                top.Seek(key, trailer);
            }

            FixTop(top);
        }
    }

    public override void SeekBefore(ReadOnlySpan<byte> key, ulong trailer)
    {
        foreach (EntryCursor cursor in Cursors)
            cursor.SeekBefore(key, trailer);
        Rebuild(backward: true);
    }

    public override void MoveNext()
    {
        Invariant.Check(!_backward);
        EntryCursor top = _heap[0];
        top.MoveNext();
        if (top.IsValid && (_count == 1 || StaysOnTop(top)))
            SetCurrent(top);
        else
            FixTop(top);
    }

    /// <summary>Reads ahead in the top cursor, up to the current key of the next cursor.</summary>
    public override bool TryReadAhead(ReadAheadBatch entries, ulong sequence, ReadOnlySpan<byte> end)
    {
        Invariant.Check(!_backward);
        for (int child = 1; child < Math.Min(_count, 3); child++)
        {
            ReadOnlySpan<byte> key = _heap[child].Key;
            if (key.IsEmpty)
                return false;
            if (end.IsEmpty || key.SequenceCompareTo(end) < 0)
                end = key;
        }

        if (!_heap[0].TryReadAhead(entries, sequence, end))
            return false;
        SetCurrent(_heap[0]);
        return true;
    }

    public override void MovePrevious()
    {
        Invariant.Check(_backward);
        EntryCursor top = _heap[0];
        top.MovePrevious();
        FixTop(top);
    }

    public override void Dispose()
    {
        foreach (EntryCursor cursor in Cursors)
            cursor.Dispose();
        _count = 0;
        Invalidate();
    }

    private ReadOnlySpan<EntryCursor> Cursors => _cursors.AsSpan(0, _cursorCount);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool StaysOnTop(EntryCursor top)
    {
        ulong word = top.Word = AbbreviatedKey.Of(top.Key);
        return word < _heap[1].Word && (_count == 2 || word < _heap[2].Word);
    }

    private void FixTop(EntryCursor top)
    {
        if (top.IsValid)
        {
            top.Word = AbbreviatedKey.Of(top.Key);
        }
        else if (--_count == 0)
        {
            Invalidate();
            return;
        }
        else
        {
            // The exhausted cursor leaves the heap until the next seek.
            (_heap[0], _heap[_count], _runnerUp) = (_heap[_count], top, 0);
        }

        SiftDown(0);
        SetCurrent(_heap[0]);
    }

    private void Rebuild(bool backward)
    {
        (_backward, _count, _runnerUp) = (backward, 0, 0);
        foreach (EntryCursor cursor in Cursors)
        {
            if (!cursor.IsValid)
                continue;
            cursor.Word = AbbreviatedKey.Of(cursor.Key);
            _heap[_count++] = cursor;
        }

        if (_count == 0)
        {
            Invalidate();
            return;
        }

        for (int index = (_count / 2) - 1; index >= 0; index--)
            SiftDown(index);
        SetCurrent(_heap[0]);
    }

    private void SiftDown(int index)
    {
        EntryCursor moved = _heap[index];
        int from = index;
        while (true)
        {
            int child = (2 * index) + 1;
            if (child >= _count)
                break;
            if (_runnerUp > 0)
                child = _runnerUp;
            else if (child + 1 < _count && Above(_heap[child + 1], _heap[child]))
                child++;
            EntryCursor best = _heap[child];
            bool stays = !Above(best, moved);
            _runnerUp = stays && index == 0 ? child : 0;
            if (stays)
                break;
            _heap[index] = best;
            index = child;
        }

        // Usually the top stays in place, so skip the store and its array covariance check.
        if (index != from)
            _heap[index] = moved;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool Above(EntryCursor left, EntryCursor right)
    {
        ulong leftWord = left.Word, rightWord = right.Word;
        return leftWord != rightWord ? (leftWord < rightWord) != _backward : AboveByAll(left, right);
    }

    private bool AboveByAll(EntryCursor left, EntryCursor right)
    {
        int order = EntryTrailer.Compare(left.Key, left.Trailer, right.Key, right.Trailer);
        return _backward ? order > 0 : order < 0;
    }
}
