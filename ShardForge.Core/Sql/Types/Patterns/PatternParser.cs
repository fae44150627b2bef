using System.Buffers;
using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;
using static ShardForge.Sql.Types.Patterns.CharacterReader;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>Parses a PostgreSQL regular expression. See section 9.7.3 of PostgreSQL's manual.</summary>
/// <remarks>
/// The main flags are <c>i</c> and <c>c</c> (case-insensitive and case-sensitive), <c>p</c> (a dot does not match a newline), <c>w</c>
/// (<c>^</c> and <c>$</c> match at newlines), <c>n</c> or <c>m</c> (both of these), <c>x</c> (white space and comments are ignored) and
/// <c>q</c> (the pattern is a literal string).
/// </remarks>
internal sealed class PatternParser
{
    /// <summary>The flag for the C collation, under which only ASCII characters have a class and a case. No SQL text has it.</summary>
    public const char AsciiFlag = '\0';

    private const int GroupsMax = 1_000, RepeatsMax = 255;

    private static readonly SearchValues<char> s_options = SearchValues.Create("bceimnpqstwx");

    private readonly CharacterReader _reader;
    private readonly List<GroupPattern?> _groups = [];      // null while the group is still open
    private bool _isAscii, _ignoresCase, _stopsAtLines, _knowsLines, _skipsBlanks, _isLiteral;
    private int _lookAroundDepth;

    private PatternParser(string pattern) => _reader = new CharacterReader(pattern);

    /// <exception cref="SqlException">The expression is invalid (2201B), or a flag is unknown (22023).</exception>
    public static (PatternNode Root, int GroupCount) Parse(string pattern, string flags)
    {
        PatternParser parser = new(pattern);
        parser.SetOptions(flags);
        parser.ReadPrefix();
        PatternNode root = parser._isLiteral ? parser.ReadLiteral() : parser.ReadChoice();
        return parser._reader.Rest.IsEmpty ? (root, parser._groups.Count) : throw Unbalanced();
    }

    private static SqlException Unbalanced() => Invalid("parentheses () not balanced");

    private static SqlException NothingToRepeat() => Invalid("quantifier operand invalid");

    // ---- options

    private void SetOptions(ReadOnlySpan<char> flags)
    {
        foreach (char flag in flags)
        {
            switch (flag)
            {
                case 'i' or 'c':
                    _ignoresCase = flag == 'i';
                    break;
                case 'n' or 'm' or 'p' or 'w' or 's':
                    _stopsAtLines = flag is 'n' or 'm' or 'p';
                    _knowsLines = flag is 'n' or 'm' or 'w';
                    break;
                case 'x' or 't':
                    _skipsBlanks = flag == 'x';
                    break;
                case 'q' or 'e':
                    _isLiteral = flag == 'q';
                    break;
                case AsciiFlag:
                    _isAscii = true;
                    break;
                case 'b':
                    throw SqlException.NotSupported("A basic regular expression");
                case 'g':
                    throw new SqlException(SqlState.InvalidParameterValue, "this function does not support the \"global\" option");
                default:
                    throw new SqlException(SqlState.InvalidParameterValue, $"invalid regular expression option: \"{flag}\"");
            }
        }
    }

    /// <summary>
    /// Reads an optional director (<c>***=</c> for a literal string, <c>***:</c> for a regular expression), then optional embedded options
    /// such as <c>(?in)</c>.
    /// </summary>
    private void ReadPrefix()
    {
        if (_isLiteral || (_isLiteral = _reader.Accept("***=")))
            return;
        _reader.Accept("***:");
        ReadOnlySpan<char> rest = _reader.Rest;
        if (rest is not ['(', '?', var first, ..] || !char.IsAsciiLetter(first))
            return;
        int end = rest.IndexOf(')');
        if (end < 0 || rest[2..end].ContainsAnyExcept(s_options))
            throw Invalid("invalid embedded option");
        SetOptions(rest[2..end]);
        _reader.At += end + 1;
    }

    private void SkipIgnored()
    {
        while (_reader.Rest is [var next, ..] rest)
        {
            int last = rest.StartsWith("(?#") ? rest.IndexOf(')') : _skipsBlanks && next == '#' ? rest.IndexOf('\n') : 0;
            if (last == 0 && !(_skipsBlanks && Characters.IsSpace(next)))
                return;
            _reader.At += last < 0 ? rest.Length : last + 1;
        }
    }

    // ---- structure

    private SequencePattern ReadLiteral()
    {
        List<PatternNode> characters = [];
        while (!_reader.Rest.IsEmpty)
            characters.Add(Only(_reader.ReadPlain()));
        return new SequencePattern([.. characters]);
    }

    private PatternNode ReadChoice()
    {
        StackGuard.Check();
        List<PatternNode> branches = [ReadSequence()];
        while (_reader.Accept("|"))
            branches.Add(ReadSequence());
        return branches is [var only] ? only : new ChoicePattern([.. branches]);
    }

    /// <summary>
    /// Reads one branch. Adjacent atoms that have no groups and do not conflict in greediness are merged into one part, which is matched as
    /// a whole.
    /// </summary>
    private PatternNode ReadSequence()
    {
        List<PatternNode> parts = [], run = [];
        PatternTraits traits = PatternTraits.None;
        for (SkipIgnored(); _reader.Rest is [not ('|' or ')'), ..]; SkipIgnored())
        {
            PatternNode next = TryReadConstraint() ?? ReadRepeats(ReadAtom());
            traits = PatternNode.Combine(traits, next.Traits);
            if (traits <= PatternTraits.Shortest)
            {
                run.Add(next);
                continue;
            }

            parts.AddRange(run.Count == 0 ? [next] : [SequencePattern.Of([.. run]), next]);
            run.Clear();
            traits = PatternTraits.None;
        }

        return SequencePattern.Of(run.Count == 0 ? [.. parts] : [.. parts, SequencePattern.Of([.. run])]);
    }

    private bool IsBoundNext => _reader.Rest is ['{', >= '0' and <= '9', ..];

    private PatternNode ReadRepeats(PatternNode atom)
    {
        SkipIgnored();
        (int Min, int Max, bool IsExact)? bound = IsBoundNext ? ReadBound()
            : _reader.Accept("*") ? (0, RepeatPattern.Unbounded, false)
            : _reader.Accept("+") ? (1, RepeatPattern.Unbounded, false)
            : _reader.Accept("?") ? (0, 1, false) : null;
        if (bound is not var (min, max, isExact))
            return atom;
        PatternTraits preference = _reader.Accept("?") ? PatternTraits.Shortest : PatternTraits.Longest;
        return max == 0 ? new SequencePattern([])
            : new RepeatPattern(atom, min, max, PatternNode.Combine(isExact ? PatternTraits.None : preference, atom.Traits));
    }

    private (int Min, int Max, bool IsExact) ReadBound()
    {
        int end = _reader.Rest.IndexOf('}');
        string[] numbers = end < 0 ? throw Invalid("braces {} not balanced") : _reader.Rest[1..end].ToString().Split(',', 2);
        _reader.At += end + 1;
        int min = Count(numbers[0]), max = numbers[^1].Length == 0 ? RepeatPattern.Unbounded : Count(numbers[^1]);
        return min <= max ? (min, max, numbers.Length == 1) : throw BadCount();

        int Count(string text) =>
            int.TryParse(_skipsBlanks ? text.Trim() : text, NumberStyles.None, CultureInfo.InvariantCulture, out int count)
            && count <= RepeatsMax ? count : throw BadCount();

        static SqlException BadCount() => Invalid("invalid repetition count(s)");
    }

    // ---- atoms and constraints

    private PatternNode? TryReadConstraint()
    {
        foreach (string opening in (ReadOnlySpan<string>)["(?=", "(?!", "(?<=", "(?<!"])
        {
            if (!_reader.Accept(opening))
                continue;
            _lookAroundDepth++;
            PatternNode inner = ReadUpToBracket();
            _lookAroundDepth--;
            return new LookAroundPattern(inner, isBehind: opening[2] == '<', isNegated: opening[^1] == '!');
        }

        return TryReadAnchor() is { } holds ? new AnchorPattern(holds) : null;
    }

    private Func<Neighbour, Neighbour, bool>? TryReadAnchor()
    {
        Neighbour edge = _knowsLines && _reader.Rest[0] != '\\' ? Neighbour.LineBreak : Neighbour.None;
        if (_reader.Accept("^") || _reader.Accept("\\A"))
            return (left, _) => left <= edge;
        if (_reader.Accept("$") || _reader.Accept("\\Z"))
            return (_, right) => right <= edge;
        if (_reader.Accept("\\m") || _reader.Accept("[[:<:]]"))
            return static (left, right) => left != Neighbour.Word && right == Neighbour.Word;
        if (_reader.Accept("\\M") || _reader.Accept("[[:>:]]"))
            return static (left, right) => left == Neighbour.Word && right != Neighbour.Word;
        if (_reader.Accept("\\y"))
            return static (left, right) => left == Neighbour.Word != (right == Neighbour.Word);
        return _reader.Accept("\\Y") ? static (left, right) => left == Neighbour.Word == (right == Neighbour.Word) : null;
    }

    private PatternNode ReadAtom()
    {
        if (_reader.Accept("(?:"))
            return ReadUpToBracket();
        if (_reader.Accept("("))
            return _lookAroundDepth > 0 ? ReadUpToBracket() : ReadGroup();
        if (_reader.Rest is ['*' or '+' or '?', ..] || IsBoundNext)
            throw NothingToRepeat();
        if (_reader.Accept("["))
            return new CharacterPattern(_reader.ReadBracketExpression(_ignoresCase, _stopsAtLines).Limit(_isAscii));
        if (_reader.Accept("."))
            return new CharacterPattern(new CharacterSet(ignoresCase: false).Add(each => !_stopsAtLines || each.Value != '\n'));
        if (_reader.TryReadShorthand() is { } members)
            return new CharacterPattern(new CharacterSet(ignoresCase: false).Add(members).Limit(_isAscii));
        return TryReadBackReference() ?? (PatternNode)Only(_reader.ReadCharacter());
    }

    private CharacterPattern Only(int character)
    {
        Interrupts.Check();
        return new CharacterPattern(new CharacterSet(_ignoresCase).Add(character, character).Limit(_isAscii));
    }

    private PatternNode ReadUpToBracket()
    {
        PatternNode inner = ReadChoice();
        return _reader.Accept(")") ? inner : throw Unbalanced();
    }

    private GroupPattern ReadGroup()
    {
        int index = _groups.Count < GroupsMax ? _groups.Count : throw Automata.TooComplex();
        _groups.Add(null);
        GroupPattern group = new(ReadUpToBracket(), index + 1);
        return _groups[index] = group;
    }

    /// <summary>
    /// Reads a back reference, or returns null. A multi-digit number greater than the number of groups so far is an octal escape instead.
    /// </summary>
    private BackReferencePattern? TryReadBackReference()
    {
        if (_reader.Rest is not ['\\', >= '1' and <= '9', ..])
            return null;
        ReadOnlySpan<char> digits = _reader.Rest[1..];
        digits = digits.IndexOfAnyExceptInRange('0', '9') is >= 0 and int end ? digits[..end] : digits;
        if (!int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int number) || number > Math.Max(_groups.Count, 9))
            return null;
        _reader.At += digits.Length + 1;
        return _lookAroundDepth == 0 && _groups.ElementAtOrDefault(number - 1) is { } group
            ? new BackReferencePattern(group, _ignoresCase) : throw Invalid("invalid backreference number");
    }
}
