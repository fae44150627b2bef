using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The consecutive numbers that a session took last from one sequence. Calls have returned all but some at their end.</summary>
internal sealed class TakenNumbers
{
    private NumberRun _run;
    private long _used;

    public Sequence? Sequence { get; private set; }

    /// <summary>How often the session has called <c>nextval</c>.</summary>
    public long CallCount { get; private set; }

    public void NoteTaken(Sequence sequence, NumberRun numbers)
    {
        bool continues = _used > 0 && _used == _run.Count && numbers.Follows(_run);
        (Sequence, _run, _used) = (sequence, continues ? _run with { Count = _used + numbers.Count } : numbers, continues ? _used : 0);
    }

    public void NoteCall(long number)
    {
        CallCount++;
        if (_run.Split(_used).Left is { Count: > 0 } unused && unused.First == number)
            _used++;
        else
            Forget();
    }

    /// <summary>Undoes the last calls, as far as their numbers are known. Returns the number before them, if it is known.</summary>
    public long? Undo(long calls)
    {
        _used -= Math.Min(calls, _used);
        return _used > 0 ? _run.Split(_used).Taken.Last : null;
    }

    /// <summary>Returns the numbers that no call has returned, and forgets them.</summary>
    public NumberRun TakeUnused()
    {
        NumberRun unused = _run.Split(_used).Left;
        Forget();
        return unused;
    }

    /// <summary>Notes that the last number has been seen, so that no call up to it can be undone.</summary>
    public void Keep() => (_run, _used) = (_run.Split(_used).Left, 0);

    public void Forget() => (_run, _used) = (default, 0);
}
