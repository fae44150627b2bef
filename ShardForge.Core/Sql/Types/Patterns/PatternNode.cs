namespace ShardForge.Sql.Types.Patterns;

/// <summary>What a part of a regular expression prefers, and what it has inside: chapter 9.7.3.5 of PostgreSQL's manual.</summary>
[Flags]
internal enum PatternTraits
{
    None = 0,
    Longest = 1,
    Shortest = 2,
    /// <summary>Some of its parts prefer the longest text and some the shortest.</summary>
    Mixed = 4,
    Captures = 8,
    RefersBack = 16,
    Preference = Longest | Shortest,
}

/// <summary>A part of a regular expression. Immutable.</summary>
internal abstract class PatternNode(PatternTraits traits)
{
    public PatternTraits Traits { get; } = traits;

    public bool PrefersShortest => Traits.HasFlag(PatternTraits.Shortest);

    /// <summary>Knowing that it matches a text is all there is to know.</summary>
    public bool IsPlain => (Traits & (PatternTraits.Captures | PatternTraits.RefersBack)) == PatternTraits.None;

    public virtual IReadOnlyList<PatternNode> Parts => [];

    /// <summary>The first preference counts.</summary>
    public static PatternTraits Combine(PatternTraits first, PatternTraits second)
    {
        PatternTraits both = first | second;
        return both.HasFlag(PatternTraits.Preference)
            ? (both & ~PatternTraits.Preference) | PatternTraits.Mixed
                | ((first & PatternTraits.Preference) is not PatternTraits.None and var own ? own : second & PatternTraits.Preference)
            : both;
    }

    protected static PatternTraits CombineAll(PatternTraits first, IEnumerable<PatternNode> parts) =>
        parts.Aggregate(first, static (traits, part) => Combine(traits, part.Traits));
}

internal sealed class CharacterPattern(CharacterSet set) : PatternNode(PatternTraits.None)
{
    public CharacterSet Set => set;
}

/// <summary>What stands on one side of a place in the text.</summary>
internal enum Neighbour
{
    None,
    LineBreak,
    Word,
    Other,
}

/// <summary><c>^</c>, <c>\m</c> and their kin. <paramref name="holds"/> gets the left neighbour, then the right one.</summary>
internal sealed class AnchorPattern(Func<Neighbour, Neighbour, bool> holds) : PatternNode(PatternTraits.None)
{
    public Func<Neighbour, Neighbour, bool> Holds => holds;
}

internal sealed class LookAroundPattern(PatternNode inner, bool isBehind, bool isNegated) : PatternNode(PatternTraits.None)
{
    public PatternNode Inner => inner;

    public bool IsBehind => isBehind;

    public bool IsNegated => isNegated;
}

internal sealed class SequencePattern(PatternNode[] parts) : PatternNode(CombineAll(PatternTraits.None, parts))
{
    public override IReadOnlyList<PatternNode> Parts => parts;

    /// <summary>All but the first of at least two parts.</summary>
    public PatternNode Rest => LazyInitializer.EnsureInitialized(ref field, () => Of(parts[1..]));

    public static PatternNode Of(PatternNode[] parts) => parts is [var only] ? only : new SequencePattern(parts);
}

internal sealed class ChoicePattern(PatternNode[] branches) : PatternNode(CombineAll(PatternTraits.Longest, branches))
{
    public override IReadOnlyList<PatternNode> Parts => branches;
}

/// <summary><paramref name="number"/>: of its opening bracket, from 1.</summary>
internal sealed class GroupPattern(PatternNode inner, int number) : PatternNode(inner.Traits | PatternTraits.Captures)
{
    public override IReadOnlyList<PatternNode> Parts { get; } = [inner];

    public int Number => number;
}

internal sealed class BackReferencePattern(GroupPattern group, bool ignoresCase) : PatternNode(PatternTraits.RefersBack)
{
    public GroupPattern Group => group;

    public bool IgnoresCase => ignoresCase;
}

/// <summary><paramref name="max"/>: <see cref="Unbounded"/> for <c>*</c> and <c>+</c>.</summary>
internal sealed class RepeatPattern(PatternNode inner, int min, int max, PatternTraits traits) : PatternNode(traits)
{
    public const int Unbounded = int.MaxValue;

    public override IReadOnlyList<PatternNode> Parts { get; } = [inner];

    public int Min => min;

    public int Max => max;

    /// <summary>The same with its last round apart, which is the one that groups keep. <see cref="Min"/> is at least 1.</summary>
    public PatternNode LastApart => LazyInitializer.EnsureInitialized(ref field, () => new SequencePattern(
        [new RepeatPattern(Parts[0], min - 1, max == Unbounded ? max : max - 1, Traits & PatternTraits.Preference), Parts[0]]));

    /// <summary>Any number of rounds.</summary>
    public PatternNode Open => LazyInitializer.EnsureInitialized(ref field, () => new RepeatPattern(Parts[0], 0, Unbounded, Traits));
}
