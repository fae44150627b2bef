using System.Collections.Concurrent;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Patterns;

internal enum ScanKind
{
    Forward,
    Backward,
    /// <summary>A match may begin at any place that the scan passes.</summary>
    ForwardAnywhere,
    BackwardAnywhere,
}

/// <summary>The automata for the parts of one regular expression, made when first needed, within one budget. Safe for concurrent
/// use.</summary>
internal sealed class Automata
{
    // Some 5 MB of each at most. Everyday expressions have a few dozen.
    private const int StepsMax = 200_000, SituationsMax = 2_000;

    private readonly ConcurrentDictionary<(PatternNode, ScanKind), Automaton> _made = new(concurrencyLevel: 1, capacity: 4);
    private int _stepCount, _situationCount;

    public static SqlException TooComplex() => CharacterReader.Invalid("regular expression is too complex");

    public Automaton Of(PatternNode pattern, ScanKind kind) =>
        _made.GetOrAdd((pattern, kind), static (key, all) => new Automaton(all, key.Item1, key.Item2), this);

    /// <exception cref="SqlException">2201B.</exception>
    public void CountStep()
    {
        if (_stepCount >= StepsMax || Interlocked.Increment(ref _stepCount) > StepsMax)
            throw TooComplex();
    }

    /// <returns>False: no more of them are to be kept.</returns>
    public bool TryCountSituation() => _situationCount < SituationsMax && Interlocked.Increment(ref _situationCount) <= SituationsMax;
}
