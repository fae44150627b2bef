namespace ShardForge.Sql.Binder;

/// <summary>The sequences from which a statement draws numbers, and those whose last number it reads. Zero stands for any.</summary>
internal sealed class SequenceUse
{
    private HashSet<uint>? _drawn, _read;

    /// <summary>The number of calls of <c>currval</c> and <c>lastval</c> that have been bound.</summary>
    public int ReadCount { get; private set; }

    public bool ReadsWhatItDraws =>
        _drawn is not null && _read is not null && (_drawn.Contains(0) || _read.Contains(0) || _read.Overlaps(_drawn));

    public void NoteDraw(uint sequence) => (_drawn ??= []).Add(sequence);

    /// <summary>If a column's sequence is also called explicitly, the order of the calls shows in the values, as with a read.</summary>
    public void NoteColumnOf(uint sequence)
    {
        if (_drawn?.Contains(sequence) == true)
            NoteRead(sequence);
    }

    public void NoteRead(uint sequence)
    {
        (_read ??= []).Add(sequence);
        ReadCount++;
    }
}
