using System.Collections;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax;

/// <summary>A long VALUES list of plain numbers, strings and NULLs, stored as offsets into the statement's text.</summary>
/// <remarks>
/// An INSERT reads its values from here, without a token and a syntax node for each. The indexer builds the nodes that the parser would
/// have built. If the list contains anything else, even a comment or a doubled quote, the parser handles all of it. Safe for concurrent
/// use.
/// </remarks>
internal sealed class LiteralRows : IReadOnlyList<IReadOnlyList<Expression>>
{
    private const int RowsMin = 16;

    private readonly string _text;
    private readonly List<(int Start, int End)> _cells = [];
    private Expression[]?[]? _rows;

    private LiteralRows(string text) => _text = text;

    public int Count { get; private set; }

    /// <summary>The number of values in each row.</summary>
    public int Width { get; private set; }

    /// <summary>The text index of the comma after the first row.</summary>
    public int FirstComma { get; private set; }

    /// <summary>The text index after the last row's closing parenthesis.</summary>
    public int End { get; private set; }

    public IReadOnlyList<Expression> this[int row] => (_rows ??= new Expression[]?[Count])[row] ??= ParseRow(row);

    /// <param name="text">The statement's text. It must have no surrogates, so that positions can be derived from indexes.</param>
    /// <param name="at">The index after the keyword VALUES.</param>
    /// <returns>The rows, or null if the list is short or has anything but plain literals.</returns>
    public static LiteralRows? TryRead(string text, int at)
    {
        LiteralRows rows = new(text);
        while (rows.TryReadRow(ref at))
        {
            rows.End = at;
            if (rows.TakeMark(ref at) is not ',' and var next)
                return rows.Count >= RowsMin && next is not ('-' or '/') ? rows : null;     // the list may continue after a comment
            if (rows.Count == 1)
                rows.FirstComma = at - 1;
        }

        return null;
    }

    /// <summary>Returns a value's source text, such as <c>-1.5</c>, <c>'Ann'</c> or <c>null</c>.</summary>
    public ReadOnlySpan<char> TextAt(int row, int column)
    {
        (int start, int end) = _cells[(row * Width) + column];
        return _text.AsSpan(start, end - start);
    }

    public IEnumerator<IReadOnlyList<Expression>> GetEnumerator() => Enumerable.Range(0, Count).Select(row => this[row]).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private Expression[] ParseRow(int row)
    {
        Expression[] values = new Expression[Width];
        for (int i = 0; i < values.Length; i++)
        {
            int position = _cells[(row * Width) + i].Start + 1;
            values[i] = TextAt(row, i) switch
            {
                ['\'', .. var text, _] => new StringLiteral(position, text.ToString()),
                ['n' or 'N', ..] => new NullLiteral(position),
                var number => new NumberLiteral(position, number.ToString()),
            };
        }

        return values;
    }

    private bool TryReadRow(ref int at)
    {
        if (TakeMark(ref at) != '(')
            return false;
        char mark;
        do
        {
            int start = SkipSpaces(at);
            if ((at = start + LengthOfLiteral(_text.AsSpan(start))) == start)
                return false;
            _cells.Add((start, at));
        }
        while ((mark = TakeMark(ref at)) == ',');

        if (Count++ == 0)
            Width = _cells.Count;
        return mark == ')' && _cells.Count == Count * Width;
    }

    // Returns 0 if the text does not start with a literal. A partial match, as in 1e5 or 'a''b', fails later, because no comma or
    // parenthesis follows it.
    private static int LengthOfLiteral(ReadOnlySpan<char> text)
    {
        if (text is ['\'', .. var rest])
            return rest.IndexOf('\'') is >= 0 and int length ? length + 2 : 0;
        int first = text is ['-', ..] ? 1 : 0, end = SkipDigits(text, first);
        if (end == first)
            return text is ['n' or 'N', 'u' or 'U', 'l' or 'L', 'l' or 'L', ..] ? "null".Length : 0;
        return text[end..] is ['.', ..] ? SkipDigits(text, end + 1) : end;
    }

    private static int SkipDigits(ReadOnlySpan<char> text, int at)
    {
        while (at < text.Length && char.IsAsciiDigit(text[at]))
            at++;
        return at;
    }

    private int SkipSpaces(int at)
    {
        while (at < _text.Length && StringLexer.IsSpace(_text[at]))
            at++;
        return at;
    }

    private char TakeMark(ref int at) => (at = SkipSpaces(at)) < _text.Length ? _text[at++] : '\0';
}
