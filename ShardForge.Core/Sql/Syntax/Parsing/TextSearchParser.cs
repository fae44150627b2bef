using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses the statements about text search configurations and dictionaries.</summary>
internal sealed class TextSearchParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Parses TEXT SEARCH and the word after it.</summary>
    public ObjectKind ParseKind()
    {
        _tokens.Expect("text", "search");
        return _tokens.Accept("configuration") ? ObjectKind.TextSearchConfiguration
            : _tokens.Accept("dictionary") ? ObjectKind.TextSearchDictionary
            : throw (_tokens.IsAny("parser", "template")
                ? SqlException.NotSupported($"A user-defined text search {_tokens.Current.Text}", _tokens.Position) : _tokens.Unexpected());
    }

    public CreateTextSearch ParseCreate(int position) =>
        new(position, ParseKind(), _tokens.ObjectName(), _tokens.ListInBrackets(ParseOption));

    public AlterAction ParseAction(ObjectKind kind)
    {
        int position = _tokens.Position;
        if (kind == ObjectKind.TextSearchDictionary)
            return new SetDictionaryOptions(position, _tokens.ListInBrackets(ParseOption));
        if (_tokens.Accept("drop", "mapping"))
        {
            bool ifExists = grammar.Options.AcceptIfExists();
            return new DropMapping(position, ParseTokens(), ifExists);
        }

        bool isNew = _tokens.Accept("add", "mapping");
        if (!isNew)
            _tokens.Expect("alter", "mapping");
        List<string> tokens = !isNew && _tokens.Is("replace") ? [] : ParseTokens();
        ObjectName? old = !isNew && _tokens.Accept("replace") ? _tokens.ObjectName() : null;
        _tokens.Expect("with");
        return old is null ? new SetMapping(position, tokens, _tokens.List(_tokens.ObjectName), isNew)
            : new ReplaceDictionary(position, tokens, old, _tokens.ObjectName());
    }

    private List<string> ParseTokens()
    {
        _tokens.Expect("for");
        return _tokens.List(_tokens.Name);
    }

    private TextSearchOption ParseOption() => new(_tokens.Position, _tokens.Label(), !_tokens.Accept("=") ? null
        : _tokens.Peek().Is(".") ? _tokens.ObjectName() : new ObjectName(_tokens.Position, null, grammar.Options.ParseValue()));
}
