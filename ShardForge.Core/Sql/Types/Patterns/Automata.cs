using System.Collections.Concurrent;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

internal enum ScanKind
{
    Forward,
    Backward,
    /// <summary>An unanchored scan: a match may start at any position.</summary>
    ForwardAnywhere,
    BackwardAnywhere,
}

/// <summary>
/// Builds and caches the automata for the subexpressions of one regular expression. They share one size budget. Thread-safe.
/// </summary>
internal sealed class Automata
{
    // The limits on NFA states and on cached DFA states, about 5 MB each. Typical expressions need a few dozen.
    private const int NfaStatesMax = 200_000, DfaStatesMax = 2_000;

    private readonly ConcurrentDictionary<(PatternNode, ScanKind), Automaton> _made = new(concurrencyLevel: 1, capacity: 4);
    private int _stepCount, _situationCount;

    public static SqlException TooComplex() => CharacterReader.Invalid("regular expression is too complex");

    public Automaton Of(PatternNode pattern, ScanKind kind) =>
        _made.GetOrAdd((pattern, kind), static (key, all) => new Automaton(all, key.Item1, key.Item2), this);

    /// <summary>Charges one NFA state to the budget.</summary>
    /// <exception cref="SqlException">The regular expression is too complex (2201B).</exception>
    public void CountNfaState()
    {
        if (_stepCount >= NfaStatesMax || Interlocked.Increment(ref _stepCount) > NfaStatesMax)
            throw TooComplex();
    }

    /// <summary>
    /// Charges one cached DFA state to the budget. Returns false if the budget is used up and the state must not be cached.
    /// </summary>
    public bool TryCountDfaState() => _situationCount < DfaStatesMax && Interlocked.Increment(ref _situationCount) <= DfaStatesMax;
}
