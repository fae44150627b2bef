namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// The greediness of a subexpression, and whether it contains captures or back references. See section 9.7.3.5 of PostgreSQL's manual.
/// </summary>
[Flags]
internal enum PatternTraits
{
    None = 0,
    Longest = 1,
    Shortest = 2,
    /// <summary>The subexpression has both greedy and non-greedy parts.</summary>
    Mixed = 4,
    Captures = 8,
    HasBackReference = 16,
    Preference = Longest | Shortest,
}

/// <summary>A node in the syntax tree of a regular expression. Immutable.</summary>
internal abstract class PatternNode(PatternTraits traits)
{
    public PatternTraits Traits { get; } = traits;

    public bool PrefersShortest => Traits.HasFlag(PatternTraits.Shortest);

    /// <summary>Whether the node has no capture groups or back references, so that its match need not be split further.</summary>
    public bool IsPlain => (Traits & (PatternTraits.Captures | PatternTraits.HasBackReference)) == PatternTraits.None;

    public virtual IReadOnlyList<PatternNode> Parts => [];

    /// <summary>Combines the traits of two adjacent subexpressions. The first one that is greedy or non-greedy decides for both.</summary>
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

/// <summary>The kind of character on one side of a position in the text. <c>None</c> is the start or end of the text.</summary>
internal enum Neighbour
{
    None,
    LineBreak,
    Word,
    Other,
}

/// <summary>
/// A zero-width constraint such as <c>^</c> or <c>\m</c>. <paramref name="holds"/> tests the left and the right neighbour of a position.
/// </summary>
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

    /// <summary>The sequence without its first part. Requires at least two parts.</summary>
    public PatternNode Rest => LazyInitializer.EnsureInitialized(ref field, () => Of(parts[1..]));

    public static PatternNode Of(PatternNode[] parts) => parts is [var only] ? only : new SequencePattern(parts);
}

internal sealed class ChoicePattern(PatternNode[] branches) : PatternNode(CombineAll(PatternTraits.Longest, branches))
{
    public override IReadOnlyList<PatternNode> Parts => branches;
}

/// <summary>A capture group. Groups are numbered from 1 in the order of their opening parentheses.</summary>
internal sealed class GroupPattern(PatternNode inner, int number) : PatternNode(inner.Traits | PatternTraits.Captures)
{
    public override IReadOnlyList<PatternNode> Parts { get; } = [inner];

    public int Number => number;
}

internal sealed class BackReferencePattern(GroupPattern group, bool ignoresCase) : PatternNode(PatternTraits.HasBackReference)
{
    public GroupPattern Group => group;

    public bool IgnoresCase => ignoresCase;
}

/// <summary>A quantified subexpression. <paramref name="max"/> is <see cref="Unbounded"/> for <c>*</c> and <c>+</c>.</summary>
internal sealed class RepeatPattern(PatternNode inner, int min, int max, PatternTraits traits) : PatternNode(traits)
{
    public const int Unbounded = int.MaxValue;

    public override IReadOnlyList<PatternNode> Parts { get; } = [inner];

    public int Min => min;

    public int Max => max;

    /// <summary>
    /// An equivalent pattern with the last iteration split off, because groups capture that one: <c>x{2,5}</c> becomes <c>x{1,4}x</c>.
    /// Requires a <see cref="Min"/> of at least 1.
    /// </summary>
    public PatternNode LastApart => LazyInitializer.EnsureInitialized(ref field, () => new SequencePattern(
        [new RepeatPattern(Parts[0], min - 1, max == Unbounded ? max : max - 1, Traits & PatternTraits.Preference), Parts[0]]));

    /// <summary>The same subexpression repeated any number of times: <c>x*</c>.</summary>
    public PatternNode Open => LazyInitializer.EnsureInitialized(ref field, () => new RepeatPattern(Parts[0], 0, Unbounded, Traits));
}
