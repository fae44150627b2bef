using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>The text that a regular expression is being matched against, and the work spent on it so far. Not thread-safe.</summary>
internal sealed class PatternSearch(string text, CancellationToken cancellationToken)
{
    // Work is counted in characters read. Cancellation is checked about every millisecond, and a search fails after about ten seconds. That
    // limit protects callers that cannot be cancelled, such as index maintenance.
    private const int WorkBetweenLooks = 1 << 18, LooksMax = 1 << 13;

    private int _workLeft = WorkBetweenLooks, _lookCount;

    public string Text { get; } = text;

    /// <exception cref="SqlException">The search has used up its work budget (2201B).</exception>
    public void Spend(int work)
    {
        if ((_workLeft -= work) < 0)
            CheckCancellationAndBudget();
    }

    private void CheckCancellationAndBudget()
    {
        cancellationToken.ThrowIfCancellationRequested();
        _workLeft = ++_lookCount <= LooksMax ? WorkBetweenLooks : throw Automata.TooComplex();
    }
}
