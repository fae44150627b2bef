using System.Text;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax;

/// <summary>Replaces tokens of a stored text, and keeps everything else as it was written.</summary>
internal sealed class TokenEdits
{
    private readonly string _text;
    private readonly Dictionary<int, int> _indexes = [];
    private readonly Dictionary<int, (int Count, string Text)> _edits = [];
    private readonly Dictionary<int, string> _suffixes = [];

    public TokenEdits(string text)
    {
        (_text, Tokens) = (text, Lexer.Read(text, null, out _));
        for (int i = 0; i < Tokens.Count - 1; i++)
            _indexes[Tokens[i].Position] = i;
    }

    /// <summary>The tokens of the text. The last one is the end marker.</summary>
    public List<Token> Tokens { get; }

    /// <summary>The index of the token at a position, or null.</summary>
    public int? Find(int position) => _indexes.TryGetValue(position, out int index) ? index : null;

    public bool HasName(string name) => Tokens.Exists(token => token.Kind is not (TokenKind.String or TokenKind.End) && token.Text == name);

    public void Replace(int index, int count, string replacement) => _edits[index] = (count, replacement);

    /// <summary>Sets what follows a token, such as an alias. It stays if the token is replaced.</summary>
    public void SetSuffix(int index, string text) => _suffixes[index] = text;

    public void Append(int index, string text) => SetSuffix(index, _suffixes.GetValueOrDefault(index) + text);

    /// <summary>Returns the edited text of the tokens from one index to another, without the suffix of the last.</summary>
    public string TextOf(int first, int last)
    {
        StringBuilder result = new();
        for (int at = first; at <= last;)
        {
            (int count, string text) = EditAt(at);
            result.Append(at > first && Tokens[at - 1].End < Tokens[at].Start ? " " : "").Append(text);
            at += count;
            result.Append(at <= last ? _suffixes.GetValueOrDefault(at - 1) : null);
        }

        return result.ToString();
    }

    private (int Count, string Text) EditAt(int at) => _edits.GetValueOrDefault(at, (1, _text[Tokens[at].Start..Tokens[at].End]));

    /// <summary>Splits tokens at a separator that stands outside of all brackets.</summary>
    public List<string> Split(int first, int last, string separator)
    {
        List<string> parts = [];
        for (int at = first, depth = 0; at <= last; at++)
        {
            Token token = Tokens[at];
            depth += token.Is("(") || token.Is("[") || token.Is("case") ? 1 : token.Is(")") || token.Is("]") || token.Is("end") ? -1 : 0;
            if (depth == 0 && token.Is(separator))
            {
                parts.Add(TextOf(first, at - 1));
                first = at + 1;
            }
        }

        return [.. parts, TextOf(first, last)];
    }

    /// <summary>Replaces a token together with the dotted names after it.</summary>
    public void ReplaceName(int index, string replacement) => Replace(index, CountParts(index), replacement);

    /// <summary>The number of tokens in the dotted name that begins at an index.</summary>
    public int CountParts(int index)
    {
        int count = 1;
        while (Tokens[index + count].Is("."))
            count += 2;
        return count;
    }

    /// <summary>Whether the name that begins at an index has an <see cref="ObjectName.Pin"/>.</summary>
    public bool IsPinned(int index) => ObjectName.IsPin(Tokens[index].Text) && CountParts(index) == 5 && Tokens[index + 5].Is("(");

    public TokenEdits RemovePins()
    {
        foreach (int pin in Enumerable.Range(0, Tokens.Count - 1).Where(IsPinned))
            Replace(pin, 3, TextOf(pin + 2, pin + 2));
        return this;
    }

    public override string ToString()
    {
        StringBuilder result = new();
        int copied = 0;
        foreach (int index in _edits.Keys.Union(_suffixes.Keys).Order())
        {
            if (Tokens[index].Start < copied)
                continue;
            (int count, string replacement) = EditAt(index);
            result.Append(_text, copied, Tokens[index].Start - copied);
            if (_edits.ContainsKey(index) && result.Length > 0 && char.IsLetterOrDigit(result[^1]))
                result.Append(' ');
            result.Append(replacement).Append(_suffixes.GetValueOrDefault(index + count - 1));
            copied = Tokens[index + count - 1].End;
            if (copied < _text.Length && char.IsLetterOrDigit(_text[copied]))
                result.Append(' ');
        }

        return result.Append(_text, copied, _text.Length - copied).ToString();
    }
}
