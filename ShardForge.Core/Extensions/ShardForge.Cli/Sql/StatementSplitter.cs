using System.Text;

namespace ShardForge.Cli.Sql;

/// <summary>
/// Splits SQL text, line by line, into statements and backslash commands. A statement ends at a semicolon outside any string, quoted name,
/// comment, list of a rule's actions or <c>BEGIN ATOMIC</c> body.
/// </summary>
internal sealed class StatementSplitter
{
    private const int HeadWordsMax = 4;

    private readonly StringBuilder _text = new();
    private readonly List<string> _head = [];
    private Within _within;
    private string _tag = "", _lastWord = "";
    private int _line, _firstLine, _openLine, _commentDepth, _bodyDepth, _parenthesisDepth;
    private bool _readsStdin;

    private enum Within
    {
        Code,
        String,
        EscapeString,
        Name,
        DollarString,
        Comment,
    }

    /// <summary>Whether a statement or a comment has begun and not ended.</summary>
    public bool IsOpen => _text.Length > 0 || _within != Within.Code;

    /// <summary>The error message for an unterminated string, name or comment, or null if there is none.</summary>
    public string? Unterminated => _within switch
    {
        Within.Code => null,
        Within.Comment => $"The comment that begins in line {_openLine} is unterminated (each /* inside a comment needs its own */).",
        Within.Name => $"The quoted name that begins in line {_openLine} is unterminated.",
        _ => $"The quoted string that begins in line {_openLine} is unterminated.",
    };

    private bool IsInActionsOfRule => _parenthesisDepth > 0 && _head is ["CREATE", "RULE", ..] or ["CREATE", "OR", "REPLACE", "RULE"];

    /// <summary>Returns the statements of a text with their first line numbers. Text after the last semicolon is a statement too.</summary>
    public static IEnumerable<(string Statement, int Line)> Split(string text) =>
        ItemsOf(text).Select(static item => (item.Text, item.Line));

    public static List<ScriptItem> ItemsOf(string text)
    {
        StatementSplitter statements = new();
        List<ScriptItem> items = [];
        for (int at = 0, number = 1, next; at < text.Length; at = next, number++)
        {
            int end = text.AsSpan(at).IndexOfAny('\r', '\n');
            next = end < 0 ? text.Length : at + end + (text.AsSpan(at + end) is ['\r', '\n', ..] ? 2 : 1);
            items.AddRange(statements.Add(text[at..next], number));
        }

        return statements.TakeStatement() is { } last ? [.. items, last] : items;
    }

    /// <summary>Takes the next line, including its line ending, and returns the items that it completes.</summary>
    public List<ScriptItem> Add(string line, int number)
    {
        _line = number;
        List<ScriptItem> items = [];
        for (int at = 0, next; at < line.Length; at = next)
        {
            bool isCode = _within == Within.Code;
            if (isCode && line[at] == '\\')
            {
                items.Add(new ScriptItem(line[at..].Trim(), number) { IsCommand = true });
                if (_text.Length > 0)
                    _text.Append('\n');
                break;
            }

            // White space and comments before a statement are not part of it, nor is the byte order mark of a concatenated file.
            bool isBlank = _within == Within.Comment
                || (isCode && (char.IsWhiteSpace(line[at]) || line[at] == '\uFEFF' || line.AsSpan(at) is ['-', '-', ..] or ['/', '*', ..]));
            next = isCode ? ReadCode(line, at) : ReadQuoted(line, at);
            if (_text.Length == 0 && (isBlank || line[at] == ';'))
                continue;
            if (_text.Length == 0)
                _firstLine = number;
            _text.Append(line, at, next - at);
            if (isCode && line[at] == ';' && _bodyDepth == 0 && !IsInActionsOfRule)
                items.Add(TakeStatement()!);
        }

        return items;
    }

    /// <summary>Ends and returns the unfinished statement, or returns null if there is none.</summary>
    public ScriptItem? TakeStatement()
    {
        ScriptItem? statement = _text.Length == 0 ? null
            : new ScriptItem(_text.ToString(), _firstLine) { Head = [.. _head], ReadsStdin = _readsStdin };
        _text.Clear();
        _head.Clear();
        (_lastWord, _bodyDepth, _parenthesisDepth, _readsStdin) = ("", 0, 0, false);
        return statement;
    }

    private int ReadCode(string line, int at)
    {
        switch (line.AsSpan(at))
        {
            case ['-', '-', ..]:
                return line.Length;
            case ['/', '*', ..]:
                _commentDepth = 1;
                return Open(Within.Comment, at + 2);
            case ['e' or 'E', '\'', ..]:
                return Open(Within.EscapeString, at + 2);
            case ['\'', ..]:
                return Open(Within.String, at + 1);
            case ['"', ..]:
                return Open(Within.Name, at + 1);
            case ['$', ..] when FindTag(line, at) is { } tag:
                _tag = tag;
                return Open(Within.DollarString, at + tag.Length);
            case ['(' or ')', ..]:
                _parenthesisDepth += line[at] == '(' ? 1 : -1;
                return at + 1;
            default:
                return IsLetter(line[at]) ? ReadWord(line, at) : at + 1;
        }
    }

    private int Open(Within within, int next)
    {
        (_within, _openLine) = (within, _line);
        return next;
    }

    private int ReadWord(string line, int at)
    {
        int end = at + 1;
        while (end < line.Length && (IsLetter(line[end]) || char.IsAsciiDigit(line[end]) || line[end] == '$'))
            end++;
        string word = line[at..end].ToUpperInvariant();
        if (_head.Count < HeadWordsMax)
            _head.Add(word);

        // The body of a routine between BEGIN ATOMIC and its END has semicolons, and may have CASE ... END.
        _bodyDepth += (_bodyDepth, _lastWord, word) switch
        {
            (0, "BEGIN", "ATOMIC") or ( > 0, _, "CASE") => 1,
            ( > 0, _, "END") => -1,
            _ => 0,
        };
        _readsStdin |= (_head[0], _lastWord, word, _parenthesisDepth) is ("COPY", "FROM", "STDIN", 0);
        _lastWord = word;
        return end;
    }

    // Advances to the end of the open string, name or comment, or to the end of the line.
    private int ReadQuoted(string line, int at)
    {
        while (at < line.Length && _within != Within.Code)
        {
            ReadOnlySpan<char> rest = line.AsSpan(at);
            (int length, bool ends) = _within switch
            {
                Within.Comment when rest is ['/', '*', ..] => (2, ++_commentDepth == 0),
                Within.Comment when rest is ['*', '/', ..] => (2, --_commentDepth == 0),
                Within.DollarString when rest.StartsWith(_tag, StringComparison.Ordinal) => (_tag.Length, true),
                Within.EscapeString when rest is ['\\', _, ..] or ['\'', '\'', ..] => (2, false),

                // A doubled quote reads as two strings in a row, which end at the same place.
                Within.String or Within.EscapeString => (1, rest[0] == '\''),
                Within.Name => (1, rest[0] == '"'),
                _ => (1, false),
            };
            at += length;
            if (ends)
                _within = Within.Code;
        }

        return at;
    }

    /// <summary>
    /// Returns the dollar-quote tag at a position, such as <c>$$</c> or <c>$body$</c>, or null for a parameter or a bare dollar sign.
    /// </summary>
    private static string? FindTag(string line, int at)
    {
        int end = at + 1;
        while (end < line.Length && (IsLetter(line[end]) || (end > at + 1 && char.IsAsciiDigit(line[end]))))
            end++;
        return end < line.Length && line[end] == '$' ? line[at..(end + 1)] : null;
    }

    private static bool IsLetter(char sign) =>
        char.IsAsciiLetter(sign) || sign == '_' || (sign > '\u007F' && sign != '\uFEFF' && !char.IsWhiteSpace(sign));
}

/// <summary>A statement or a backslash command of a script.</summary>
/// <param name="Text">The text as written.</param>
/// <param name="Line">The line in which it begins, from 1.</param>
internal sealed record ScriptItem(string Text, int Line)
{
    public bool IsCommand { get; init; }

    /// <summary>The first words of a statement, in upper case and without quoted names.</summary>
    public string[] Head { get; init; } = [];

    /// <summary>Whether the statement is <c>COPY … FROM STDIN</c>, whose data is in the following lines.</summary>
    public bool ReadsStdin { get; init; }

    public bool IsCopy => Head is ["COPY", ..];

    public bool IsCommit => Head is ["COMMIT" or "END", ..] and not [_, "PREPARED", ..];

    /// <summary>The name and the arguments of a command.</summary>
    public string[] Words => Text.TrimEnd(';').Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
}
