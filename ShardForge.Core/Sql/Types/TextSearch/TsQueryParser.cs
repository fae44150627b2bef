using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Turns one word or quoted text of a query into a tree, or into null if it has only stop words.</summary>
internal delegate TsNode? OperandMaker(string text, byte weights, bool isPrefix);

/// <summary>Parses the syntax of <c>tsquery</c> and that of <c>websearch_to_tsquery</c>, and leaves out the stop words.</summary>
internal sealed class TsQueryParser(string text, OperandMaker makeOperand)
{
    private int _at;

    /// <summary>
    /// A parsed part of the query, with the positions that stop words took before and after it. A surrounding phrase grows by them, so
    /// <c>cat &lt;-&gt; the &lt;-&gt; rat</c> becomes <c>cat &lt;2&gt; rat</c>. A part without a node has its whole width in both.
    /// </summary>
    private readonly record struct Part(TsNode? Node, int Before = 0, int After = 0);

    public TsNode? Parse()
    {
        if (IsAtEnd())
            return null;
        Part query = ParseOr();
        return IsAtEnd() ? query.Node : throw SyntaxError();
    }

    /// <summary>Parses what people type into a search box: words, "phrases", <c>or</c> and <c>-</c>. No input is an error.</summary>
    public TsNode? ParseWebSearch()
    {
        TsNode? any = null, all = null;
        while (!IsAtEnd())
        {
            all = TsBinary.Join(TsOperator.And, all, ParseWebOperand());
            if (AcceptWebOr())
                (any, all) = (TsBinary.Join(TsOperator.Or, any, all), null);
        }

        return TsBinary.Join(TsOperator.Or, any, all);
    }

    public static SqlException InvalidDistance() => new(SqlState.InvalidParameterValue,
        $"distance in phrase operator must be an integer value between zero and {TsQuery.DistanceMax} inclusive");

    private Part ParseOr()
    {
        Part left = ParseAnd();
        while (Accept('|'))
            left = Join(TsOperator.Or, left, ParseAnd(), distance: 0);
        return left;
    }

    private Part ParseAnd()
    {
        Part left = ParsePhrase();
        while (Accept('&'))
            left = Join(TsOperator.And, left, ParsePhrase(), distance: 0);
        return left;
    }

    private Part ParsePhrase()
    {
        Part left = ParseOperand();
        while (Accept('<'))
        {
            int distance = ReadDistance();
            left = Join(TsOperator.Phrase, left, ParseOperand(), distance);
        }

        return left;
    }

    private int ReadDistance()
    {
        int distance = 0, start = _at;
        for (; char.IsAsciiDigit(Peek()); _at++)
        {
            if ((distance = (distance * 10) + Peek() - '0') > TsQuery.DistanceMax)
                throw InvalidDistance();
        }

        if (_at == start && Peek() == '-')
            (distance, _at) = (1, _at + 1);
        if (_at == start || Peek() != '>')
            throw SyntaxError();
        _at++;
        return distance;
    }

    private Part ParseOperand()
    {
        StackGuard.Check();
        if (Accept('!'))
            return ParseOperand() is var operand && operand.Node is null ? operand : operand with { Node = new TsNot(operand.Node!) };
        if (Accept('('))
            return ParseOr() is var inner && Accept(')') ? inner : throw SyntaxError();
        if (IsAtEnd())
            throw new SqlException(SqlState.SyntaxError, $"no operand in tsquery: \"{text}\"");
        string word = Peek() != ':' ? LexemeText.Read(text, ref _at, isQuery: true) : throw SyntaxError();
        (int weights, bool isPrefix) = (0, false);
        if (Peek() == ':')
        {
            for (_at++; Peek() == '*' || TsWeights.Of(Peek()) >= 0; _at++)
                (weights, isPrefix) = Peek() == '*' ? (weights, true) : (weights | (1 << TsWeights.Of(Peek())), isPrefix);
        }

        return new Part(makeOperand(word, (byte)weights, isPrefix));
    }

    private static Part Join(TsOperator kind, Part left, Part right, int distance)
    {
        if (kind != TsOperator.Phrase)
        {
            return left.Node is null ? right.Node is null && left.Before > right.Before ? left : right
                : right.Node is null ? left : new Part(new TsBinary(kind, left.Node, right.Node));
        }

        // The wire format has 16 bits for a distance, and no phrase this wide can match.
        int gap = Math.Min(left.After + distance + right.Before, short.MaxValue);
        return new Part(TsBinary.Join(kind, left.Node, right.Node, gap),
            left.Node is null ? gap : left.Before, right.Node is null ? gap : right.After);
    }

    private TsNode? ParseWebOperand()
    {
        int negations = 0;
        for (; !IsAtEnd() && (Peek() == '-' || LexemeText.IsOperator(Peek())); _at++)
            negations += Peek() == '-' ? 1 : 0;
        if (IsAtEnd())
            return null;
        bool isQuoted = Accept('"');
        int start = _at;
        while (_at < text.Length && Peek() != '"' && (isQuoted || _at == start || !EndsWebWord(Peek())))
            _at++;
        Interrupts.Spend(16L + _at - start);
        TsNode? operand = makeOperand(text[start.._at], weights: 0, isPrefix: false);
        _at += isQuoted && _at < text.Length ? 1 : 0;
        for (; operand is not null && negations > 0; negations--)
            operand = new TsNot(operand);
        return operand;
    }

    private static bool EndsWebWord(char next) => next == ':' || LexemeText.IsOperator(next) || Characters.IsSpace(next);

    // "or" is an ordinary word if it is part of a longer one, or if nothing follows it.
    private bool AcceptWebOr()
    {
        while (!IsAtEnd() && LexemeText.IsOperator(Peek()))
            _at++;
        int after = _at + 3;
        LexemeText.SkipSpaces(text, ref after);
        if (after >= text.Length || !text.AsSpan(_at).StartsWith("or", StringComparison.OrdinalIgnoreCase)
            || text[_at + 2] is '-' or '_' || Characters.IsLetterOrDigit(text[_at + 2]))
            return false;
        _at += 2;
        return true;
    }

    private char Peek() => _at < text.Length ? text[_at] : '\0';

    private bool IsAtEnd()
    {
        LexemeText.SkipSpaces(text, ref _at);
        return _at == text.Length;
    }

    private bool Accept(char symbol)
    {
        if (IsAtEnd() || text[_at] != symbol)
            return false;
        _at++;
        return true;
    }

    private SqlException SyntaxError() => LexemeText.SyntaxError(text, isQuery: true);
}
