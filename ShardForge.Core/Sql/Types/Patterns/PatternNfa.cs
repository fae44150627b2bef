using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>The NFA of a pattern, by Thompson's construction (1968). Each step is one NFA state. Immutable.</summary>
/// <remarks>
/// A back reference is approximated by its group's pattern without the constraints, so the NFA may accept too much.
/// <see cref="CaptureResolver"/> then compares the actual texts.
/// </remarks>
internal sealed class PatternNfa
{
    /// <summary>The accepting state.</summary>
    public const int End = -1;

    private readonly List<(PatternNode? Test, int Next, int Other)> _steps = [];
    private readonly Automata _budget;
    private readonly bool _isBackward;

    public PatternNfa(Automata budget, PatternNode pattern, bool isBackward)
    {
        (_budget, _isBackward) = (budget, isBackward);
        First = Add(pattern, End, hasConstraints: true);
    }

    public int First { get; }

    /// <summary>
    /// Returns a state. Its test is a character set or a constraint. A state without a test has epsilon transitions to both successors.
    /// </summary>
    public (PatternNode? Test, int Next, int Other) this[int step] => _steps[step];

    /// <summary>Adds the states of a pattern, ending in <paramref name="next"/>, and returns the entry state.</summary>
    private int Add(PatternNode pattern, int next, bool hasConstraints)
    {
        StackGuard.Check();
        switch (pattern)
        {
            case SequencePattern or GroupPattern:
                return (_isBackward ? pattern.Parts : pattern.Parts.Reverse())
                    .Aggregate(AddStep(test: null, next, next), (rest, part) => Add(part, rest, hasConstraints));
            case ChoicePattern:
                return pattern.Parts.Select(branch => Add(branch, next, hasConstraints))
                    .Aggregate((one, other) => AddStep(test: null, one, other));
            case RepeatPattern repeat:
                return AddRepeats(repeat, next, hasConstraints);
            case BackReferencePattern reference:
                return Add(reference.Group, next, hasConstraints: false);
            default:
                return AddStep(hasConstraints || pattern is CharacterPattern ? pattern : null, next, next);
        }
    }

    private int AddRepeats(RepeatPattern repeat, int next, bool hasConstraints)
    {
        int first = next, required = repeat.Min;
        if (repeat.Max == RepeatPattern.Unbounded)
        {
            int loop = AddStep(test: null, next, next), round = Add(repeat.Parts[0], loop, hasConstraints);
            _steps[loop] = (null, round, next);
            (first, required) = required == 0 ? (loop, 0) : (round, required - 1);
        }
        else
        {
            for (int i = repeat.Min; i < repeat.Max; i++)
                first = AddStep(test: null, Add(repeat.Parts[0], first, hasConstraints), next);
        }

        for (int i = 0; i < required; i++)
            first = Add(repeat.Parts[0], first, hasConstraints);
        return first;
    }

    private int AddStep(PatternNode? test, int next, int other)
    {
        _budget.CountNfaState();
        _steps.Add((test, next, other));
        return _steps.Count - 1;
    }
}
