using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Compiles embedded SQL statements, PERFORM, EXECUTE, COMMIT, ROLLBACK and the forms of RETURN.</summary>
internal sealed class SqlStepCompiler(ProgramBuilder code)
{
    public void Compile()
    {
        bool commits = code.Is("commit");
        if (code.Accept("return"))
        {
            CompileReturn();
        }
        else if (code.Accept("execute"))
        {
            CompileExecute();
        }
        else if (code.Accept("perform"))
        {
            EmbeddedSql query = code.Embed($"SELECT {code.ReadText()}", isExpression: false);
            code.Emit(runner => runner.Statements.PerformAsync(query));
        }
        else if (code.Accept("commit", "rollback"))
        {
            bool chains = code.Accept("and") && !code.Accept("no");
            if (chains || code.Is("chain"))
                code.Expect("chain");
            code.Program.MayEndTransaction = true;
            code.Emit(runner => runner.Sql.EndTransactionAsync(commits, chains));
        }
        else
        {
            CompileStatic();
        }
    }

    /// <summary>Compiles a SQL statement. Its INTO clause may stand almost anywhere, and is replaced with spaces.</summary>
    private void CompileStatic()
    {
        if (code.Is("call", "do"))
            code.Program.MayEndTransaction = true;
        else
            code.Current = code.Current with { Place = "at SQL statement" };
        (int start, int depth, bool isDefinition, bool isInsert) = (code.Tokens.Current.Start, 0, code.Is("create"), code.Is("insert"));
        (IntoClause? into, Range intoPlace, (int, Range)? currentOf) = (null, default, null);
        if (code.Tokens.Current.Kind is not (TokenKind.Keyword or TokenKind.Identifier or TokenKind.QuotedIdentifier) && !code.Is("("))
            throw code.Tokens.Unexpected();
        for (Token previous = default; depth > 0 || !code.Is(";");)
        {
            Token token = code.Tokens.Current;
            if (token.Kind == TokenKind.End)
                throw code.SyntaxHere("unexpected end of function definition");
            if (token.Is("into") && !previous.Is("insert") && !previous.Is("merge") && !previous.Is(".") && !previous.Is("as"))
            {
                into = into is null ? ParseInto() : throw code.SyntaxHere("INTO specified more than once");
                intoPlace = (token.Start - start)..(code.Tokens.Current.Start - start);
                continue;
            }

            if (previous.Is("current") && token.Is("of") && code.Tokens.Peek() is var name
                && code.FindVariable([name.Kind == TokenKind.Parameter ? $"${name.Text}" : name.Text]) is { } slot)
                currentOf = (slot, (name.Start - start)..(name.End - start));

            // The body of a SQL routine (BEGIN ATOMIC) has semicolons of its own.
            if (!previous.Is("."))
                depth += isDefinition && (code.Tokens.Is("begin", "atomic") || code.Is("case")) ? 1
                    : isDefinition && code.Is("end") ? -1 : 0;
            previous = code.Tokens.Take();
        }

        char[] text = code.Tokens.Text[start..code.Tokens.Current.Start].ToCharArray();
        text.AsSpan(intoPlace).Fill(' ');
        EmbeddedSql statement = code.Embed(new string(text).TrimEnd(), isExpression: false);
        (statement.CurrentOf, statement.RowsWanted) = (currentOf, into is null ? 0 : into.IsStrict ? 2 : 1);
        code.Emit(runner => runner.Statements.RunAsync(statement, into));
        if (!isInsert || into is not null)
            return;
        (BlockProgram program, BlockStep step) = (code.Program, code.Program.Steps[^1]);
        program.Steps[^1] = step with
        {
            Insert = new BatchedStatement(statement, context => $"SQL statement \"{statement.Source}\"\n"
                + $"{program.Describe(context.Server!.Catalog, context)} line {step.Line} {step.Place}"),
        };
    }

    private IntoClause ParseInto()
    {
        code.Expect("into");
        bool isStrict = code.Accept("strict");
        return new IntoClause(code.ToTargets(code.Tokens.List(code.ReadName)), isStrict);
    }

    private void CompileExecute()
    {
        code.Program.HasUnknownEffects = true;
        code.EmitOperand(code.ReadExpression("into", "using"));
        IntoClause? into = code.Is("into") ? ParseInto() : null;
        CompileUsing("into");
        into ??= code.Is("into") ? ParseInto() : null;
        code.Emit(runner => runner.Statements.RunAsync(sql: null, into));
    }

    /// <summary>Compiles what follows EXECUTE into operands: the text, and then the values of USING.</summary>
    public void CompileDynamic(string end)
    {
        code.Program.HasUnknownEffects = true;
        code.EmitOperand(code.ReadExpression("using", end));
        CompileUsing(end);
    }

    private void CompileUsing(string end)
    {
        for (bool hasMore = code.Accept("using"); hasMore; hasMore = code.Accept(","))
            code.EmitOperand(code.ReadExpression(",", "using", end));
    }

    private void CompileReturn()
    {
        Routine? routine = code.Program.Routine;
        bool hasOutputs = code.Program.OutputSlots.Length > 0, isSet = routine is { ReturnsSet: true };
        if (code.Is("next", "query") && code.FindVariable([code.Tokens.Current.Text]) is var variable && (isSet || variable is null))
        {
            string form = $"RETURN {code.Tokens.Take().Text.ToUpperInvariant()}";
            code.Current = code.Current with
            { Place = isSet ? $"at {form}" : throw Mismatch($"cannot use {form} in a non-SETOF function") };
            if (form == "RETURN QUERY")
                CompileReturnQuery();
            else if (!hasOutputs)
                code.Emit(code.ReadExpression(), static (runner, value) => runner.Result.Add(value));
            else if (code.Is(";"))
                code.Emit(value: null, static (runner, _) => runner.Result.AddOutputs());
            else
                throw Mismatch("RETURN NEXT cannot have a parameter in function with OUT parameters");
            return;
        }

        SqlException? refusal = isSet ? Mismatch("RETURN cannot have a parameter in function returning set")
            : routine is { IsProcedure: true } ? ProgramBuilder.Syntax("RETURN cannot have a parameter in a procedure")
            : routine is null || routine.Result == SqlTypes.Void.Oid || code.Program.IsEventTrigger
                ? Mismatch("RETURN cannot have a parameter in function returning void")
            : hasOutputs ? Mismatch("RETURN cannot have a parameter in function with OUT parameters") : null;
        if (isSet)
            refusal!.Hint = "Use RETURN NEXT or RETURN QUERY.";
        code.Emit(refusal is null ? code.ReadExpression() : code.Is(";") ? null : throw refusal,
            static (runner, value) => runner.Return(value));
    }

    private void CompileReturnQuery()
    {
        EmbeddedSql? query = code.Accept("execute") ? null : code.Embed(code.ReadText(), isExpression: false);
        if (query is null)
            CompileDynamic(";");
        code.Emit(runner => runner.Statements.ReturnQueryAsync(query));
    }

    private static SqlException Mismatch(string message) => new(SqlState.DatatypeMismatch, message);
}
