namespace ShardForge.Sql.Binder;

/// <summary>The sequences from which a statement draws numbers, and those whose last number it reads. Zero stands for any.</summary>
internal sealed class SequenceUse
{
    private HashSet<uint>? _drawn, _read, _drawnEarlier;

    /// <summary>The number of calls that have been bound whose results depend on the order of draws, such as <c>currval</c>.</summary>
    public int ReadCount { get; private set; }

    public bool Draws => _drawn is not null;

    public bool ReadsWhatItDraws =>
        _drawn is not null && _read is not null && (_drawn.Contains(0) || _read.Contains(0) || _read.Overlaps(_drawn));

    /// <summary>Whether a trigger fires for each row before the next is begun, and may see its numbers or draw others.</summary>
    public bool IsWatched { get; set; }

    public bool Reads(uint sequence) => _read is not null && (_read.Contains(0) || _read.Contains(sequence));

    public void NoteDraw(uint sequence)
    {
        if (_drawnEarlier is not null && (sequence == 0 || _drawnEarlier.Contains(0) || _drawnEarlier.Contains(sequence)))
            NoteRead(sequence);
        (_drawn ??= []).Add(sequence);
    }

    /// <summary>Separates the stages of an insert: its source, its defaults, and the rest.</summary>
    /// <remarks>Each stage runs for a whole batch. If two draw from one sequence, the order shows in the values, as with a read.</remarks>
    public void EndStage() => _drawnEarlier = _drawn is null ? null : [.. _drawn];

    public void NoteRead(uint sequence)
    {
        (_read ??= []).Add(sequence);
        ReadCount++;
    }
}
