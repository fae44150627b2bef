using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses whole statements, dispatching on the first keyword.</summary>
internal sealed class StatementParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    private string? _asOf;

    public bool IsAtAsOf => _tokens.Is("as", "of") && _tokens.Peek(2).Is("system");

    /// <summary>Parses all statements in the text, skipping empty statements.</summary>
    public List<ParsedStatement> ParseAll()
    {
        List<ParsedStatement> statements = [];
        while (true)
        {
            while (_tokens.Accept(";"))
            {
            }

            if (_tokens.Current.Kind == TokenKind.End)
                return statements;
            (int before, int start, int first) = (_tokens.EndOfPrevious, _tokens.Current.Start, _tokens.Index);
            _asOf = null;
            Statement statement = Parse();
            if (_asOf is not null && !MayReadPast(statement))
            {
                throw SqlException.NotSupported(
                    "AS OF SYSTEM TIME outside of SELECT without INTO, and of a read-only BEGIN or SET TRANSACTION,", statement.Position);
            }

            statements.Add(new ParsedStatement(statement, _tokens.Text[start.._tokens.EndOfPrevious])
            {
                AsOf = _asOf,
                ParameterCount = _tokens.HighestParameterSince(first),
                Fingerprint = StatementText.Fingerprint(_tokens.TakenSince(first)),
                Surrounded = _tokens.Text.AsMemory(
                    before..(_tokens.Peek().Kind == TokenKind.End ? _tokens.Text.Length : _tokens.Current.Start)),
            });
            if (_tokens.Current.Kind != TokenKind.End && !_tokens.Is(";"))
                throw _tokens.Unexpected();
        }
    }

    private static bool MayReadPast(Statement statement) => statement is Query { Body: not SelectBody { Into: not null } }
        or BeginTransaction { Modes.IsReadOnly: true } or SetTransaction { OfSession: false, Modes.IsReadOnly: true };

    /// <summary>Parses AS OF SYSTEM TIME if it comes next. The clause applies to the whole statement, wherever it appears.</summary>
    public bool AcceptAsOf()
    {
        if (!IsAtAsOf)
            return false;
        int position = _tokens.Position;
        if (!_grammar.AllowsPast)
            throw SqlException.NotSupported("AS OF SYSTEM TIME in a routine or in the argument of a function", position);
        _tokens.Expect("as", "of");
        _tokens.Expect("system", "time");
        string moment = _tokens.String();
        _asOf = (_asOf ?? moment) == moment ? moment : throw SqlException.NotSupported("Two moments in one statement", position);
        return true;
    }

    private Statement Parse()
    {
        Token first = _tokens.Current;
        if (first.Kind != TokenKind.Keyword)
            return first.Is("(") ? _grammar.Queries.Parse() : throw _tokens.Unexpected();
        return first.Text switch
        {
            "select" or "values" or "table" or "with" or "insert" or "delete" or "merge" => ParsePreparable(),
            "update" => UpdateCatalog.Recognize(ParsePreparable()),
            "truncate" => _grammar.Changes.ParseTruncate(),
            "cluster" => _grammar.TableSettings.ParseCluster(),
            "create" or "alter" or "drop" when _tokens.Peek().Is("statistics") => _grammar.TableSettings.ParseStatistics(),
            "comment" when _tokens.Peek(2).Is("statistics") => _grammar.TableSettings.ParseStatistics(),
            "copy" => _grammar.Changes.ParseCopy(),
            "create" or "alter" or "drop" when RowRuleParser.IsNext(_tokens) => _grammar.RowRules.Parse(),
            "create" => _grammar.Definitions.ParseCreate(),
            "reindex" => _grammar.Alterations.ParseReindex(),
            "alter" => _grammar.Alterations.Parse(),
            "drop" or "reassign" when _tokens.Peek().Is("owned") => _grammar.Grants.ParseOwned(),
            "call" => _grammar.Routines.ParseCall(),
            "refresh" => _grammar.Objects.ParseRefresh(),
            "drop" when AbsentObjectParser.FindKind(_tokens) is { } kind => AbsentObjectParser.Parse(_grammar, kind),
            "drop" => _grammar.Definitions.ParseDrop(),
            "comment" => ParseComment(),
            "begin" or "start" => _grammar.Sessions.ParseBegin(),
            "commit" or "end" => _grammar.Sessions.ParseCommit(),
            "rollback" or "abort" => _grammar.Sessions.ParseRollback(),
            "savepoint" => _grammar.Sessions.ParseSavepoint(),
            "release" => _grammar.Sessions.ParseRelease(),
            "lock" => _grammar.Sessions.ParseLock(),
            "set" => _grammar.Sessions.ParseSet(),
            "reset" => _grammar.Sessions.ParseReset(),
            "show" => _grammar.Sessions.ParseShow(),
            "discard" => _grammar.Sessions.ParseDiscard(),
            "prepare" => _grammar.Sessions.ParsePrepare(),
            "execute" => _grammar.Sessions.ParseExecute(),
            "deallocate" => _grammar.Sessions.ParseDeallocate(),
            "declare" => _grammar.Sessions.ParseDeclare(),
            "fetch" or "move" => _grammar.Sessions.ParseFetch(),
            "close" => _grammar.Sessions.ParseClose(),
            "notify" => _grammar.Sessions.ParseNotify(),
            "listen" => _grammar.Sessions.ParseListen(),
            "unlisten" => _grammar.Sessions.ParseUnlisten(),
            "grant" or "revoke" => _grammar.Grants.Parse(),
            "explain" => ParseExplain(),
            "analyze" or "analyse" or "vacuum" => ParseAnalyze(),
            "do" => ParseDo(),
            "checkpoint" => new Checkpoint(_tokens.Take().Position),
            "import" or "load" or "security" =>
                throw SqlException.NotSupported(first.Text.ToUpperInvariant(), first.Position),
            _ => throw _tokens.Unexpected(),
        };
    }

    /// <summary>Parses a query, INSERT, UPDATE, DELETE or MERGE, which are the statements that PREPARE, EXPLAIN and WITH accept.</summary>
    public Statement ParsePreparable()
    {
        int position = _tokens.Position;
        int neighbours = _grammar.Height.Open(position);
        WithClause? with = _tokens.Is("with") ? _grammar.Queries.ParseWith() : null;
        Statement statement = (_tokens.Current.Kind == TokenKind.Keyword ? _tokens.Current.Text : "") switch
        {
            "insert" => _grammar.Changes.ParseInsert(position, with),
            "update" => _grammar.Changes.ParseUpdate(position, with),
            "delete" => _grammar.Changes.ParseDelete(position, with),
            "merge" => _grammar.Changes.ParseMerge(position, with),
            _ => _grammar.Queries.Parse(position, with),
        };
        _grammar.Height.Close(neighbours);
        return statement;
    }

    private Explain ParseExplain()
    {
        int position = _tokens.Take().Position;
        List<OptionItem> options = [];
        if (_tokens.Is("(") && !_tokens.IsQueryInBrackets())
        {
            options = _grammar.Options.ParseListed();
        }
        else
        {
            while (_tokens.IsAny("analyze", "analyse", "verbose"))
            {
                Token option = _tokens.Take();
                options.Add(new OptionItem(option.Position, option.Text == "verbose" ? "verbose" : "analyze", null));
            }
        }

        Statement statement = _tokens.Current switch
        {
            { Kind: TokenKind.Keyword, Text: "create" } => _grammar.Definitions.ParseCreate(),
            { Kind: TokenKind.Keyword, Text: "declare" } => _grammar.Sessions.ParseDeclare(),
            { Kind: TokenKind.Keyword, Text: "execute" } => _grammar.Sessions.ParseExecute(),
            _ => ParsePreparable(),
        };
        return statement is Query or Insert or Update or Delete or Merge or CreateTableAs or DeclareCursor or Execute
            ? new Explain(position, options, statement)
            : throw new SqlException(SqlState.SyntaxError, "syntax error: EXPLAIN takes statements that have a plan", statement.Position);
    }

    private Analyze ParseAnalyze()
    {
        Token word = _tokens.Take();
        List<OptionItem> options = _tokens.Is("(") ? _grammar.Options.ParseListed() : [];
        while (_tokens.IsAny("full", "freeze", "verbose", "analyze", "analyse"))
        {
            Token option = _tokens.Take();
            options.Add(new OptionItem(option.Position, option.Text, null));
        }

        bool isAll = _tokens.Current.Kind == TokenKind.End || _tokens.Is(";");
        return new Analyze(word.Position, word.Text == "vacuum", options, isAll ? [] : _tokens.List(() =>
        {
            NamedTable table = _grammar.Sources.ParseRelation();
            return new AnalyzedTable(table.Position, table.Name, _tokens.OptionalNamesInBrackets()) { IsOnly = table.IsOnly };
        }));
    }

    private Do ParseDo()
    {
        int position = _tokens.Take().Position;
        string language = "plpgsql";
        string? code = null;
        while (_tokens.Current.Kind == TokenKind.String || _tokens.Is("language"))
        {
            if (_tokens.Accept("language"))
                language = _tokens.Current.Kind == TokenKind.String ? _tokens.String() : _tokens.Label();
            else if (code is null)
                code = _tokens.String();
            else
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", _tokens.Position);
        }

        return new Do(position, language, code ?? throw _tokens.Unexpected());
    }

    private Comment ParseComment()
    {
        int position = _tokens.Take().Position;
        _tokens.Expect("on");
        ObjectName name;
        string? column = null;
        ObjectKind kind;
        if (_tokens.Accept("column"))
        {
            kind = ObjectKind.Column;
            string? database = _tokens.Peek().Is(".") && _tokens.Peek(3).Is(".") && _tokens.Peek(5).Is(".") ? _tokens.Name() : null;
            if (database is not null)
                _tokens.Take();
            ObjectName path = _tokens.ObjectName();
            column = path.Name;
            name = path.Schema is null
                ? throw new SqlException(SqlState.SyntaxError, "column name must be qualified", path.Position)
                : new ObjectName(path.Position, path.Catalog, path.Schema) { Catalog = database };
        }
        else if (_tokens.IsAny("trigger", "policy", "rule"))
        {
            kind = Enum.Parse<ObjectKind>(_tokens.Take().Text, ignoreCase: true);
            column = _tokens.Name();
            _tokens.Expect("on");
            name = _tokens.ObjectName();
        }
        else if (_tokens.Accept("constraint"))
        {
            column = _tokens.Name();
            _tokens.Expect("on");
            kind = !_tokens.Peek().Is("is") && _tokens.Accept("domain") ? ObjectKind.Domain : ObjectKind.Constraint;
            name = _tokens.ObjectName();
        }
        else
        {
            kind = _grammar.Definitions.ParseKind()
                ?? throw SqlException.NotSupported($"COMMENT ON {_tokens.Current.Text.ToUpperInvariant()}", _tokens.Position);
            name = _grammar.Routines.ParseNameOf(kind);
        }

        _tokens.Expect("is");
        return new Comment(position, kind, name, column, _tokens.Accept("null") ? null : _tokens.String());
    }
}
