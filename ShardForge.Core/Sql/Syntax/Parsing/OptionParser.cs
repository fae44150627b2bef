using System.Globalization;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses option lists as names and values, and leaves their meaning to the statement that uses them.</summary>
internal sealed class OptionParser(TokenReader tokens)
{
    private readonly TokenReader _tokens = tokens;

    /// <summary>Parses options with equals signs, as in <c>(fillfactor = 100, autovacuum_enabled = off)</c>.</summary>
    public List<OptionItem> ParseAssigned() => _tokens.ListInBrackets(() =>
    {
        int position = _tokens.Position;
        string name = _tokens.Label();
        while (_tokens.Accept("."))
            name = $"{name}.{_tokens.Label()}";
        return new OptionItem(position, name, _tokens.Accept("=") ? ParseValue() : null);
    });

    /// <summary>
    /// Parses options without equals signs, as in <c>(format csv, header, force_quote (a, b))</c>. COPY also allows reserved words as
    /// names.
    /// </summary>
    public List<OptionItem> ParseListed(bool takesAnyWord = false) => _tokens.ListInBrackets(() =>
    {
        int position = _tokens.Position;
        string name = takesAnyWord ? _tokens.Label() : _tokens.OptionName();
        if (_tokens.Is("("))
            return new OptionItem(position, name, null) { Values = _tokens.ListInBrackets(ParseValue) };
        if (_tokens.Accept("*"))
            return new OptionItem(position, name, "*");
        return new OptionItem(position, name, _tokens.Is(",") || _tokens.Is(")") ? null : ParseValue());
    });

    /// <summary>Parses a word, a string or a number, and returns it as text.</summary>
    public string ParseValue()
    {
        if (_tokens.Current.Kind == TokenKind.String)
            return _tokens.Take().Text;
        if (_tokens.Current.Kind is TokenKind.Integer or TokenKind.Decimal)
            return TakeNumber();
        if (!_tokens.IsAny("-", "+"))
            return _tokens.Label();

        string sign = _tokens.Take().Is("-") ? "-" : "";
        return _tokens.Current.Kind is TokenKind.Integer or TokenKind.Decimal ? sign + TakeNumber() : throw _tokens.Unexpected();
    }

    // Leading zeros go, because a setting would read the text as an octal number.
    private string TakeNumber() => _tokens.Take().Text is var text && int.TryParse(text, CultureInfo.InvariantCulture, out int number)
        ? number.ToString(CultureInfo.InvariantCulture) : text;

    public bool AcceptCascade()
    {
        bool isCascade = _tokens.Accept("cascade");
        if (!isCascade)
            _tokens.Accept("restrict");
        return isCascade;
    }

    public bool AcceptIfExists() => _tokens.Accept("if", "exists");

    public bool AcceptIfNotExists()
    {
        if (!_tokens.Accept("if", "not"))
            return false;
        _tokens.Expect("exists");
        return true;
    }
}
