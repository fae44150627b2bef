using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Compiles RAISE, ASSERT, GET DIAGNOSTICS and the conditions of exception handlers.</summary>
internal sealed class RaiseCompiler(ProgramBuilder code)
{
    public bool TryCompile()
    {
        if (code.Accept("raise"))
            CompileRaise();
        else if (code.Accept("assert"))
            CompileAssert();
        else if (code.Accept("get"))
            CompileDiagnostics();
        else
            return false;
        return true;
    }

    /// <summary>Reads <c>WHEN … THEN</c>, and returns the SQLSTATEs with null for OTHERS.</summary>
    public List<string?> ParseConditions()
    {
        code.Expect("when");
        List<string?> states = [];
        do
        {
            if (code.Accept("others"))
                states.Add(null);
            else
                states.AddRange(ConditionNames.StatesOf(ParseCondition()));
        }
        while (code.Accept("or"));
        code.Expect("then");
        return states;
    }

    private string ParseCondition()
    {
        if (!code.Accept("sqlstate"))
            return code.Tokens.Label();
        return code.Tokens.Current.Kind != TokenKind.String || ConditionNames.IsState(code.Tokens.Current.Text) ? code.Tokens.String()
            : throw code.SyntaxHere("invalid SQLSTATE code");
    }

    private void CompileRaise()
    {
        if (code.Is(";"))
        {
            code.Emit(value: null, static (runner, _) => runner.RaiseAgain());
            return;
        }

        string level = code.Is("notice", "info", "log", "debug", "warning", "exception") ? code.Tokens.Take().Text : "exception";
        string[]? pieces = code.Tokens.Current.Kind == TokenKind.String ? Split(code.Tokens.String()) : null;
        string? condition = pieces is null && !code.Is("using") ? ParseCondition() : null;
        if (condition is not null)
            ConditionNames.StatesOf(condition);
        int count = 0;
        for (; pieces is not null && code.Accept(","); count++)
            code.EmitOperand(code.ReadExpression(",", "using"));
        if (pieces is not null && pieces.Length != count + 1)
            throw ProgramBuilder.Syntax($"too {(pieces.Length > count + 1 ? "few" : "many")} parameters specified for RAISE");
        List<string> options = [];
        for (bool hasMore = code.Accept("using"); hasMore; hasMore = code.Accept(","))
        {
            options.Add(code.Is("errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema")
                ? code.Tokens.Take().Text : throw code.SyntaxHere("unrecognized RAISE statement option"));
            code.Expect("=", ":=");
            code.EmitOperand(code.ReadExpression(","));
        }

        RaiseStatement raise = new(level.ToUpperInvariant(), pieces, condition, options);
        code.Program.Steps.Add(code.Current with { Run = (runner, _) => raise.Run(runner), FlushesInserts = true });
    }

    /// <summary>Splits a message at each <c>%</c>. Two of them stand for one that is printed.</summary>
    private static string[] Split(string message) => Array.ConvertAll(
        message.Replace("%%", "\0", StringComparison.Ordinal).Split('%'), static piece => piece.Replace('\0', '%'));

    private void CompileAssert()
    {
        (JumpTarget failure, JumpTarget end) = (new(), new());
        code.Emit(value: null, (runner, _) =>
        {
            if (!runner.Context.IsOn("plpgsql.check_asserts", byDefault: true))
                runner.Next = end.At;
        });
        code.EmitJumpUnless(code.ReadExpression(","), failure);
        code.Emit(value: null, (runner, _) => runner.Next = end.At);
        code.Mark(failure);
        code.Emit(code.Accept(",") ? code.ReadExpression() : null, static (runner, message) =>
            runner.Raise(new SqlException(SqlState.AssertFailure, runner.Variables.Converter.Format(message) ?? "assertion failed")));
        code.Mark(end);
    }

    private void CompileDiagnostics()
    {
        bool isStacked = !code.Accept("current") && code.Accept("stacked");
        string form = isStacked ? "GET STACKED DIAGNOSTICS" : "GET DIAGNOSTICS";
        code.Current = code.Current with { Place = $"at {form}" };
        code.Expect("diagnostics");
        List<BlockVariable> variables = code.Program.Variables;
        do
        {
            BlockTarget target = code.ToTarget(code.ReadName());
            code.Program.TypeChecks.Add(types =>
            {
                if (target.Path.Length == 0 && types[target.Slot].Base.IsRow)
                    throw ProgramBuilder.Syntax($"\"{variables[target.Slot].Name}\" is not a scalar variable");
            });
            code.Expect("=", ":=");
            string item = code.Tokens.Current.Text;
            Func<BlockRunner, Datum> read = BlockErrors.FindDiagnostic(item, isStacked)
                ?? throw (BlockErrors.FindDiagnostic(item, !isStacked) is null ? code.SyntaxHere("unrecognized GET DIAGNOSTICS item")
                    : ProgramBuilder.Syntax(
                        $"diagnostics item {item.ToUpperInvariant()} is not allowed "
                        + $"in GET {(isStacked ? "STACKED" : "CURRENT")} DIAGNOSTICS"));
            code.Tokens.Take();
            code.Emit(value: null, (runner, _) => runner.Variables.Assign(target, read(runner), []));
        }
        while (code.Accept(","));
    }
}
