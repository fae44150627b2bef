using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Parses the PL/pgSQL of a DO block: declarations, conditionals, loops and exception handlers.</summary>
/// <remarks>Embedded SQL is kept as text. A statement ends at its semicolon, and a condition at the first THEN outside a CASE.</remarks>
internal sealed class BlockParser(string code)
{
    private const int DepthMax = 100;
    private const string CaseValue = "case value";

    private readonly Grammar _grammar = new(code, parameterNames: null);
    private readonly List<(string? Label, bool IsLoop)> _open = [];

    private TokenReader Tokens => _grammar.Tokens;

    /// <exception cref="SqlException">42601 for a syntax error, or 0A000 for an unsupported feature such as a cursor.</exception>
    public NestedBlock Parse()
    {
        NestedBlock block = ParseBlock(ParseLabel());
        Tokens.Accept(";");
        return Tokens.Current.Kind == TokenKind.End ? block : throw Tokens.Unexpected();
    }

    private bool Is(params ReadOnlySpan<string> words) =>
        Tokens.Current.Kind is TokenKind.Keyword or TokenKind.Identifier or TokenKind.Symbol && words.Contains(Tokens.Current.Text);

    private bool Accept(params ReadOnlySpan<string> words)
    {
        if (!Is(words))
            return false;
        Tokens.Take();
        return true;
    }

    private void Expect(params ReadOnlySpan<string> words)
    {
        if (!Accept(words))
            throw Tokens.Unexpected();
    }

    private string? ParseLabel()
    {
        if (!Accept("<<"))
            return null;
        string label = Tokens.Label();
        Expect(">>");
        return label;
    }

    private NestedBlock ParseBlock(string? label)
    {
        List<Declaration> variables = [];
        while (Accept("declare"))
        {
            while (!Is("begin", "declare"))
                variables.Add(ParseDeclaration());
        }

        Expect("begin");
        IReadOnlyList<BlockStep> steps = ParseSteps(label);
        List<ErrorHandler> handlers = [];
        if (Accept("exception"))
        {
            while (Accept("when"))
                handlers.Add(ParseHandler(label));
        }

        Expect("end");
        Accept(label ?? "");
        return new NestedBlock(variables, steps, handlers) { Label = label };
    }

    private Declaration ParseDeclaration()
    {
        string name = Tokens.Label();
        if (Is("cursor", "scroll", "no", "alias"))
            throw SqlException.NotSupported("A cursor or an alias in a block");
        bool isConstant = Accept("constant");
        TypeReference type = _grammar.Routines.ParseType();
        if (Accept("%"))
            Expect("rowtype");
        bool isNotNull = Tokens.Accept("not", "null");
        string? value = Accept(":=", "=", "default") ? ReadUntil() : null;
        Expect(";");
        return new Declaration(name, type.Name.Name == "record" ? null : type, value, isConstant, isNotNull);
    }

    private ErrorHandler ParseHandler(string? label)
    {
        List<string> names = [];
        do
            names.Add(Accept("sqlstate") ? Tokens.String() : Tokens.Label());
        while (Accept("or"));
        Expect("then");
        return new ErrorHandler(names.Contains("others") ? [] : names.ConvertAll(ConditionNames.StateOf), ParseSteps(label));
    }

    private List<BlockStep> ParseSteps(string? label = null, bool isLoop = false)
    {
        StackGuard.Check();
        _open.Add((label, isLoop));
        if (_open.Count > DepthMax)
            throw new SqlException(SqlState.StatementTooComplex, "blocks are nested too deeply");
        List<BlockStep> steps = [];
        while (!Is("end", "else", "elsif", "elseif", "exception", "when"))
        {
            if (!Accept("null"))
                steps.Add(ParseStep(ParseLabel()));
            Expect(";");
        }

        _open.RemoveAt(_open.Count - 1);
        return steps;
    }

    private BlockStep ParseStep(string? label)
    {
        if (Tokens.Peek() is { Kind: TokenKind.Symbol, Text: ":=" or "=" or "[" or "." })
            return new AssignStep(ParseAssigned(), ReadUntil());
        if (Is("begin", "declare"))
            return ParseBlock(label);
        if (Is("loop", "while", "for", "foreach"))
            return ParseLoop(label) with { Label = label };
        if (!Is("if", "case", "raise", "assert", "perform", "exit", "continue", "return", "get", "open", "fetch", "move", "close"))
            return ParseSql(";");
        return Tokens.Take().Text switch
        {
            "if" => ParseBranches("if", test: "", "elsif", "elseif"),
            "case" => ParseCase(),
            "raise" => ParseRaise(),
            "assert" => ParseAssert(),
            "perform" => new SqlStep($"select {ReadUntil()}") { IsPerform = true },
            "exit" => ParseJump(JumpKind.Exit),
            "continue" => ParseJump(JumpKind.Continue),
            "return" => new JumpStep(JumpKind.Return, Target: null),
            "get" => ParseDiagnostics(),
            var word => throw SqlException.NotSupported($"{word.ToUpperInvariant()} in a block"),
        };
    }

    private Expression ParseTarget() => _grammar.Expressions.ParseParts(new ColumnReference(0, [Tokens.Label()]));

    private Expression ParseAssigned()
    {
        Expression target = ParseTarget();
        Expect(":=", "=");
        return target;
    }

    private SqlStep ParseSql(string end)
    {
        SqlStep step = Accept("execute")
            ? new SqlStep(ReadUntil(end, "into", "using"), IsDynamic: true) : new SqlStep(ReadUntil(end, "into"));
        while (!Is(end, ";"))
        {
            step = Accept("into") ? step with { IsStrict = Accept("strict"), Into = Tokens.List(ParseTarget) }
                : !step.IsDynamic ? step with { Text = $"{step.Text} {ReadUntil(end)}" }
                : Accept("using") ? step with { Using = Tokens.List(() => ReadUntil(end, ",", "into")) }
                : throw Tokens.Unexpected();
        }

        return step;
    }

    private IfStep ParseBranches(string kind, string test, params ReadOnlySpan<string> next)
    {
        List<(string Condition, IReadOnlyList<BlockStep> Steps)> branches = [];
        do
        {
            string condition = ReadUntil("then");
            Expect("then");
            branches.Add((test.Length == 0 ? condition : $"{test} ({condition})", ParseSteps()));
        }
        while (Accept(next));
        IReadOnlyList<BlockStep>? others = Accept("else") ? ParseSteps() : kind == "if" ? [] : null;
        Expect("end");
        Expect(kind);
        return new IfStep(branches, others);
    }

    private NestedBlock ParseCase()
    {
        Declaration[] operand = Is("when") ? [] : [new Declaration(CaseValue, Type: null, ReadUntil("when"))];
        Expect("when");
        return new NestedBlock(operand, [ParseBranches("case", operand.Length == 0 ? "" : $"\"{CaseValue}\" in", "when")], []);
    }

    private LoopStep ParseLoop(string? label)
    {
        if (!Is("for", "foreach"))
            return new LoopStep(Accept("while") ? ReadUntil("loop") : null, ParseBody(label));
        bool isOverArray = Tokens.Take().Text == "foreach";
        List<Expression> targets = Tokens.List(ParseTarget);
        if (Is("slice"))
            throw SqlException.NotSupported("FOREACH with SLICE");
        Expect("in");
        if (isOverArray)
        {
            Expect("array");
            return new QueryLoop(new SqlStep($"select * from unnest({ReadUntil("loop")})") { Into = targets }, ParseBody(label));
        }

        bool isReverse = Accept("reverse");
        SqlStep first = Is("execute") ? ParseSql("loop") : new SqlStep(ReadUntil("loop", ".."));
        return targets is [ColumnReference counter] && Accept("..")
            ? new CountingLoop(counter.Name, isReverse, first.Text, ReadUntil("loop", "by"), Accept("by")
                ? ReadUntil("loop") : "1", ParseBody(label))
            : new QueryLoop(first with { Into = targets }, ParseBody(label));
    }

    private List<BlockStep> ParseBody(string? label)
    {
        Expect("loop");
        List<BlockStep> steps = ParseSteps(label, isLoop: true);
        Expect("end");
        Expect("loop");
        Accept(label ?? "");
        return steps;
    }

    private BlockStep ParseJump(JumpKind kind)
    {
        JumpStep jump = new(kind, Is("when", ";") ? null : Tokens.Label());
        if (!_open.Exists(each => jump.Target is null ? each.IsLoop : each.Label == jump.Target && (each.IsLoop || kind == JumpKind.Exit)))
            throw new SqlException(SqlState.SyntaxError, $"there is no such loop around {kind.ToString().ToUpperInvariant()}");
        return Accept("when") ? new IfStep([(ReadUntil(), [jump])], []) : jump;
    }

    private RaiseStep ParseRaise()
    {
        string level = Is("notice", "info", "log", "debug", "warning", "exception") ? Tokens.Take().Text : "exception";
        string? message = Tokens.Current.Kind == TokenKind.String ? Tokens.String() : null;
        Dictionary<string, string> options = [];
        if (message is null && !Is("using", ";"))
            options["errcode"] = ExpressionText.Write(new StringLiteral(0, Accept("sqlstate") ? Tokens.String() : Tokens.Label()));
        List<string> arguments = Accept(",") ? Tokens.List(() => ReadUntil(",", "using")) : [];
        int wanted = message?.Replace("%%", "", StringComparison.Ordinal).Count('%') ?? 0;
        if (wanted != arguments.Count)
            throw new SqlException(SqlState.SyntaxError,
                $"too {(wanted > arguments.Count ? "few" : "many")} parameters specified for RAISE");
        for (bool hasMore = Accept("using"); hasMore; hasMore = Accept(","))
        {
            string name = Tokens.Current.Text;
            Expect("errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema");
            Expect("=", ":=");
            options[name] = ReadUntil(",");
        }

        return new RaiseStep(level, message, arguments, options);
    }

    private IfStep ParseAssert() => new([(ReadUntil(","), [])],
        [new RaiseStep("exception", "%", [Accept(",") ? ReadUntil() : "'assertion failed'"], new Dictionary<string,
            string> { ["errcode"] = "'assert_failure'" })]);

    private NestedBlock ParseDiagnostics()
    {
        Accept("current", "stacked");
        Expect("diagnostics");
        return new NestedBlock([], Tokens.List(() => new DiagnosticsStep(ParseAssigned(), Tokens.Label())), []);
    }

    /// <summary>Returns the text up to a semicolon or one of the given words, ignoring those inside brackets or CASE.</summary>
    private string ReadUntil(params ReadOnlySpan<string> ends)
    {
        int start = Tokens.Current.Start;
        int depth = 0;
        Token previous = default;
        while (depth > 0 || !(Is(";") || Is(ends)) || (Is("into") && (previous.Is("insert") || previous.Is("merge"))))
        {
            if (Tokens.Current.Kind == TokenKind.End)
                throw Tokens.Unexpected();
            if (!previous.Is("."))
                depth += Is("(", "[", "case") || Tokens.Is("begin", "atomic") ? 1 : Is(")", "]", "end") ? -1 : 0;
            previous = Tokens.Take();
        }

        return start < Tokens.EndOfPrevious ? Tokens.Text[start..Tokens.EndOfPrevious] : throw Tokens.Unexpected();
    }
}
