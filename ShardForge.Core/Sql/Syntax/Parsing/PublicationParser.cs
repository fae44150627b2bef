using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses CREATE and ALTER PUBLICATION.</summary>
internal sealed class PublicationParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    public CreatePublication ParseCreate(int position)
    {
        _tokens.Expect("publication");
        string name = _tokens.Name();
        bool hasTargets = _tokens.Accept("for"), isOfAll = hasTargets && _tokens.AcceptPhrase("all", "tables");
        List<PublicationTarget> targets = hasTargets && !isOfAll ? ParseTargets() : [];
        return new CreatePublication(position, name, isOfAll, targets, _tokens.Accept("with") ? grammar.Options.ParseAssigned() : []);
    }

    public AlterAction ParseAction()
    {
        int position = _tokens.Position;
        string verb = _tokens.IsAny("add", "set", "drop") ? _tokens.Take().Text : throw _tokens.Unexpected();
        return verb == "set" && _tokens.Is("(") ? new SetOptions(position, grammar.Options.ParseAssigned())
            : new ChangeTargets(position, verb, ParseTargets());
    }

    // A name without TABLE or TABLES IN SCHEMA is of the same kind as the one before it.
    private List<PublicationTarget> ParseTargets()
    {
        bool? isSchema = null;
        return _tokens.List(() =>
        {
            int position = _tokens.Position;
            if (_tokens.Accept("tables", "in"))
            {
                _tokens.Expect("schema");
                isSchema = true;
            }
            else if (_tokens.Accept("table"))
            {
                isSchema = false;
            }

            if (isSchema is null)
            {
                throw new SqlException(SqlState.SyntaxError, "invalid publication object list", position)
                {
                    Detail = "One of TABLE or TABLES IN SCHEMA must be specified before a standalone table or schema name.",
                };
            }

            if (isSchema.Value)
            {
                ObjectName? schema = _tokens.Accept("current_schema") ? null : new ObjectName(position, null, _tokens.Name());
                return new PublicationTarget(position, schema, IsSchema: true, IsOnly: false);
            }

            NamedTable table = grammar.Sources.ParseRelation();
            return _tokens.Is("(") ? throw SqlException.NotSupported("A column list in a publication", _tokens.Position)
                : _tokens.Is("where") ? throw SqlException.NotSupported("A row filter in a publication", _tokens.Position)
                : new PublicationTarget(position, table.Name, IsSchema: false, table.IsOnly);
        });
    }
}
