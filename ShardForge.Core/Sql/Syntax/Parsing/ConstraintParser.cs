using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses column definitions, column constraints and table constraints.</summary>
internal sealed class ConstraintParser(Grammar grammar)
{
    private readonly Grammar _grammar = grammar;
    private readonly TokenReader _tokens = grammar.Tokens;

    public ColumnDefinition ParseColumn() => ParseColumn(_tokens.Position, _tokens.Name());

    /// <summary>Parses the part of a column definition that follows its name.</summary>
    public ColumnDefinition ParseColumn(int position, string name)
    {
        TypeReference type = _grammar.Types.Parse();
        List<OptionItem> settings = _grammar.TableSettings.ParseColumnSettings();

        List<Constraint> constraints = ParseColumnClauses(out ObjectName? collation);
        return new ColumnDefinition(position, name, type, constraints) { Collation = collation, Settings = settings };
    }

    public List<Constraint> ParseColumnClauses(out ObjectName? collation)
    {
        collation = null;
        List<Constraint> constraints = [];
        while (true)
        {
            if (_tokens.Accept("collate"))
                collation = _tokens.ObjectName();
            else if (ParseColumnConstraint() is { } constraint)
                constraints.Add(ParseAttributes(constraint, ofTable: false));
            else
                return KeyConstraint.Merge(constraints);
        }
    }

    private Constraint? ParseColumnConstraint()
    {
        int position = _tokens.Position;
        string? name = _tokens.Accept("constraint") ? _tokens.Name() : null;
        if (_tokens.Accept("not", "null"))
            return new NullConstraint(position, name, IsNullable: false);
        if (_tokens.Accept("null"))
            return new NullConstraint(position, name, IsNullable: true);
        if (_tokens.Accept("default"))
            return new DefaultConstraint(position, name, _grammar.Expressions.ParseRestricted());
        if (_tokens.Is("check"))
            return ParseCheck(position, name);
        if (_tokens.IsAny("unique", "primary"))
            return ParseKey(position, name, ofTable: false);
        if (_tokens.Is("references"))
            return ParseReferences(position, name, []);
        if (_tokens.Accept("generated"))
            return ParseGenerated(position, name);
        return name is null ? null : throw _tokens.Unexpected();
    }

    private Constraint ParseGenerated(int position, string? name)
    {
        bool isAlways = ParseAlways();
        _tokens.Expect("as");
        if (_tokens.Is("identity"))
            return ParseIdentity(position, name, isAlways);

        _tokens.Expect("(");
        Expression value = _grammar.Expressions.Parse();
        _tokens.Expect(")");
        if (!isAlways)
            throw new SqlException(SqlState.SyntaxError, "for a generated column, GENERATED ALWAYS must be specified", position);
        bool isVirtual = !_tokens.Accept("stored");
        if (isVirtual && _tokens.Current is { Kind: TokenKind.Identifier, Text: "virtual" })
            _tokens.Take();
        return new GeneratedConstraint(position, name, value, isVirtual);
    }

    /// <summary>Parses ALWAYS (true) or BY DEFAULT (false).</summary>
    public bool ParseAlways()
    {
        if (_tokens.Accept("always"))
            return true;
        _tokens.Expect("by", "default");
        return false;
    }

    public IdentityConstraint ParseIdentity(int position, string? name, bool isAlways)
    {
        _tokens.Expect("identity");
        List<SequenceOption> options = [];
        if (_tokens.Accept("("))
        {
            options = _grammar.Definitions.ParseSequenceOptions();
            _tokens.Expect(")");
        }

        return new IdentityConstraint(position, name, isAlways, options);
    }

    // ---- table constraints

    public bool IsTableConstraint() => _tokens.IsAny("constraint", "check", "unique", "primary", "foreign")
        || _tokens.Is("exclude", "(") || _tokens.Is("exclude", "using");

    public Constraint ParseTableConstraint()
    {
        int position = _tokens.Position;
        string? name = _tokens.Accept("constraint") ? _tokens.Name() : null;
        Constraint constraint;
        if (_tokens.Is("check"))
        {
            constraint = ParseCheck(position, name);
        }
        else if (_tokens.IsAny("unique", "primary"))
        {
            constraint = ParseKey(position, name, ofTable: true);
        }
        else if (_tokens.Accept("exclude"))
        {
            constraint = new ExclusionConstraint(position, name, ParseExclusion(position));
        }
        else
        {
            _tokens.Expect("foreign", "key");
            constraint = ParseReferences(position, name, _tokens.NamesInBrackets());
        }

        return ParseAttributes(constraint, ofTable: true);
    }

    private CreateIndex ParseExclusion(int position)
    {
        string? method = _tokens.Accept("using") ? _tokens.Name() : null;
        List<string> operators = [];
        List<IndexItem> items = _tokens.ListInBrackets(() =>
        {
            IndexItem item = _grammar.Definitions.ParseIndexItem();
            _tokens.Expect("with");
            operators.Add(_grammar.Expressions.ParseOperatorName().Symbol);
            return item;
        });
        CreateIndex index = new(position, Name: null, new ObjectName(position, null, ""), items)
        {
            Method = method,
            Operators = operators,
            Include = _tokens.Accept("include") ? _tokens.NamesInBrackets() : [],
            Options = _tokens.Accept("with") ? _grammar.Options.ParseAssigned() : [],
        };
        if (_tokens.Accept("using", "index"))
            ParseTablespace();
        if (!_tokens.Accept("where"))
            return index;
        _tokens.Expect("(");
        index = index with { Where = _grammar.Expressions.Parse() };
        _tokens.Expect(")");
        return index;
    }

    private CheckConstraint ParseCheck(int position, string? name)
    {
        _tokens.Expect("check", "(");
        Expression condition = _grammar.Expressions.Parse();
        _tokens.Expect(")");
        return new CheckConstraint(position, name, condition) { IsNoInherit = _tokens.Accept("no", "inherit") };
    }

    private KeyConstraint ParseKey(int position, string? name, bool ofTable)
    {
        bool isPrimary = _tokens.Take().Text == "primary";
        if (isPrimary)
            _tokens.Expect("key");
        bool isNullsNotDistinct = !isPrimary && ParseNullsNotDistinct();
        List<string> columns = [];
        List<string> include = [];
        string? index = null;
        if (ofTable && _tokens.Accept("using", "index"))
        {
            index = _tokens.Name();
        }
        else if (ofTable)
        {
            columns = _tokens.NamesInBrackets();
            include = _tokens.Accept("include") ? _tokens.NamesInBrackets() : [];
        }

        List<OptionItem> options = _tokens.Accept("with") ? _grammar.Options.ParseAssigned() : [];
        if (_tokens.Accept("using", "index"))
            ParseTablespace();
        return new KeyConstraint(position, name, isPrimary, columns)
        {
            Include = include,
            IsNullsNotDistinct = isNullsNotDistinct,
            Options = options,
            UsingIndex = index,
        };
    }

    /// <summary>Accepts only <c>pg_default</c>. There are no tablespaces, but generated scripts often name the default.</summary>
    public void ParseTablespace()
    {
        _tokens.Expect("tablespace");
        int position = _tokens.Position;
        if (_tokens.Name() != "pg_default")
            throw SqlException.NotSupported("A TABLESPACE other than pg_default", position);
    }

    public bool ParseNullsNotDistinct()
    {
        if (!_tokens.Accept("nulls"))
            return false;
        bool isNegated = _tokens.Accept("not");
        _tokens.Expect("distinct");
        return isNegated;
    }

    private ForeignKeyConstraint ParseReferences(int position, string? name, List<string> columns)
    {
        _tokens.Expect("references");
        ObjectName table = _tokens.ObjectName();
        ForeignKeyConstraint key = new(position, name, columns, table, _tokens.OptionalNamesInBrackets());
        if (_tokens.Accept("match"))
        {
            if (_tokens.Is("partial"))
                throw SqlException.NotSupported("MATCH PARTIAL", _tokens.Position);
            key = key with { IsMatchFull = _tokens.Accept("full") };
            if (!key.IsMatchFull)
                _tokens.Expect("simple");
        }

        while (_tokens.Accept("on"))
        {
            if (_tokens.Accept("update"))
            {
                key = key with { OnUpdate = ParseAction(out List<string> changed) };
                if (changed.Count > 0)
                    throw new SqlException(SqlState.FeatureNotSupported,
                        "a column list with SET NULL is only supported for ON DELETE actions", _tokens.Position);
            }
            else
            {
                _tokens.Expect("delete");
                key = key with { OnDelete = ParseAction(out List<string> changed), OnDeleteColumns = changed };
            }
        }

        return key;
    }

    private ReferentialAction ParseAction(out List<string> changed)
    {
        changed = [];
        if (_tokens.Accept("no", "action"))
            return ReferentialAction.NoAction;
        if (_tokens.Accept("restrict"))
            return ReferentialAction.Restrict;
        if (_tokens.Accept("cascade"))
            return ReferentialAction.Cascade;
        _tokens.Expect("set");
        bool isNull = _tokens.Accept("null");
        if (!isNull)
            _tokens.Expect("default");
        changed = _tokens.OptionalNamesInBrackets();
        return isNull ? ReferentialAction.SetNull : ReferentialAction.SetDefault;
    }

    /// <summary>Parses DEFERRABLE, INITIALLY and NOT VALID, in any order.</summary>
    private Constraint ParseAttributes(Constraint constraint, bool ofTable)
    {
        bool isFixed = false;
        while (true)
        {
            int position = _tokens.Position;
            if (_tokens.Accept("not", "deferrable"))
            {
                isFixed = true;
                if (constraint.IsDeferrable)
                    throw Conflict(position);
            }
            else if (_tokens.Accept("deferrable"))
            {
                constraint = isFixed ? throw Conflict(position) : constraint with { IsDeferrable = true };
            }
            else if (_tokens.Accept("initially", "deferred"))
            {
                if (isFixed)
                    throw NotDeferrable(position);
                constraint = constraint with { IsDeferrable = true, IsInitiallyDeferred = true };
            }
            else if (ofTable && _tokens.Accept("not", "valid"))
            {
                constraint = constraint is CheckConstraint or ForeignKeyConstraint
                    ? constraint with { IsNotValid = true }
                    : throw new SqlException(SqlState.FeatureNotSupported, $"{NameOf(constraint)} constraints cannot be marked NOT VALID",
                        position);
            }
            else if (ofTable && constraint is CheckConstraint check && _tokens.Accept("no", "inherit"))
            {
                constraint = check with { IsNoInherit = true };
            }
            else if (!_tokens.Accept("initially", "immediate"))
            {
                return constraint;
            }

            if (constraint is not (KeyConstraint or ForeignKeyConstraint or ExclusionConstraint) && constraint.IsDeferrable)
                throw new SqlException(SqlState.FeatureNotSupported, $"{NameOf(constraint)} constraints cannot be marked DEFERRABLE",
                    position);
        }
    }

    public static SqlException NotDeferrable(int position) =>
        new(SqlState.SyntaxError, "constraint declared INITIALLY DEFERRED must be DEFERRABLE", position);

    private static SqlException Conflict(int position) => new(SqlState.SyntaxError, "conflicting constraint properties", position);

    private static string NameOf(Constraint constraint) => constraint switch
    {
        CheckConstraint => "CHECK",
        KeyConstraint { IsPrimary: true } => "PRIMARY KEY",
        KeyConstraint => "UNIQUE",
        ExclusionConstraint => "EXCLUDE",
        NullConstraint => "NOT NULL",
        _ => "such",
    };
}
