using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>One text that a regular expression is tried on, and the work that this has cost. One thread at a time.</summary>
internal sealed class PatternSearch(string text, CancellationToken cancellationToken)
{
    // In characters read: about a millisecond, and some ten seconds. The bound is for callers that nobody cancels, such as an index.
    private const int WorkBetweenLooks = 1 << 18, LooksMax = 1 << 13;

    private int _workLeft = WorkBetweenLooks, _lookCount;

    public string Text { get; } = text;

    /// <exception cref="Language.SqlException">2201B.</exception>
    public void Spend(int work)
    {
        if ((_workLeft -= work) < 0)
            Look();
    }

    private void Look()
    {
        cancellationToken.ThrowIfCancellationRequested();
        _workLeft = ++_lookCount <= LooksMax ? WorkBetweenLooks : throw Automata.TooComplex();
    }
}
