using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Compiles OPEN, FETCH, MOVE, CLOSE, and FOR over a bound cursor.</summary>
internal sealed class CursorCompiler(ProgramBuilder code)
{
    public static bool? ParseScroll(ProgramBuilder code)
    {
        bool isRefused = code.Accept("no");
        if (!isRefused)
            return code.Accept("scroll") ? true : null;
        code.Expect("scroll");
        return false;
    }

    public bool TryCompile()
    {
        if (!code.Is("open", "fetch", "move", "close"))
            return false;
        code.Program.HasUnknownEffects = true;
        string word = code.Tokens.Take().Text;
        if (word == "open")
            CompileOpen(ParseVariable());
        else if (word != "close")
            CompileFetch(isMove: word == "move");
        else if (ParseVariable() is var slot)
            code.Emit(runner => runner.Cursors.CloseAsync(slot));
        return true;
    }

    public bool TryCompileLoop(List<List<string>> names, BlockRegion region)
    {
        int distance = code.Tokens.Peek().Is(".") ? 3 : 1;
        List<string> name = distance == 1 ? [code.Tokens.Current.Text] : [code.Tokens.Current.Text, code.Tokens.Peek(2).Text];
        if (code.Tokens.Peek(distance).Text is not ("loop" or "(") || code.Tokens.Current.Kind == TokenKind.String
            || code.FindVariable(name) is not { } slot)
            return false;
        if (code.Program.Variables[slot].Cursor is not { } cursor)
            return code.Tokens.Peek(distance).Is("(")
                ? false : throw ProgramBuilder.Syntax("cursor FOR loop must use a bound cursor variable");
        code.ReadName();
        code.Program.HasUnknownEffects = true;
        code.Current = code.Current with { Place = "at FOR over cursor" };
        CompileArguments(code.Program.Variables[slot]);
        BlockTarget[] into = names is [[var only]] ? [new BlockTarget(code.Declare(BlockVariable.Of(only, SqlTypes.Record)), [])]
            : throw ProgramBuilder.Syntax("cursor FOR loop must have only one target variable");
        code.Emit(runner => CursorLoop.EnterAsync(runner, region, into, slot, cursor));
        return true;
    }

    private int ParseVariable()
    {
        List<string> name = code.ReadName();
        int slot = code.FindVariable(name) ?? throw ProgramBuilder.Syntax($"\"{string.Join('.', name)}\" is not a known variable");
        code.Program.TypeChecks.Add(types =>
        {
            if (types[slot] != SqlTypes.RefCursor)
                throw new SqlException(SqlState.DatatypeMismatch, $"variable \"{name[^1]}\" must be of type cursor or refcursor");
        });
        return slot;
    }

    private void CompileOpen(int slot)
    {
        if (code.Program.Variables[slot].Cursor is { } bound)
        {
            CompileArguments(code.Program.Variables[slot]);
            code.Emit(runner => runner.Cursors.OpenAsync(slot, bound.Query, bound.CanScroll));
            return;
        }

        bool? canScroll = ParseScroll(code);
        code.Expect("for");
        EmbeddedSql? query = code.Accept("execute") ? null : code.Embed(code.ReadText(), isExpression: false);
        if (query is null)
            new SqlStepCompiler(code).CompileDynamic(";");
        else
            query.IsOfCursor = true;
        code.Emit(runner => runner.Cursors.OpenAsync(slot, query, canScroll));
    }

    /// <summary>Compiles the arguments of a bound cursor, which are computed in the order of its parameters.</summary>
    private void CompileArguments(BlockVariable cursor)
    {
        int[] slots = cursor.Cursor!.ArgumentSlots;
        if (slots.Length > 0 != code.Accept("("))
            throw ProgramBuilder.Syntax($"cursor \"{cursor.Name}\" has {(slots.Length == 0 ? "no " : "")}arguments");
        EmbeddedSql?[] values = new EmbeddedSql?[slots.Length];
        for (int i = 0; i < slots.Length; i++)
        {
            int place = i;
            if (code.Tokens.Peek().Is("=>"))
                throw SqlException.NotSupported("=> instead of := in the arguments of a cursor");
            if (code.Tokens.Peek().Is(":=") && code.Tokens.Label() is var name && code.Accept(":=")
                && (place = Array.FindIndex(slots, slot => code.Program.Variables[slot].Name == name)) < 0)
                throw ProgramBuilder.Syntax($"cursor \"{cursor.Name}\" has no argument named \"{name}\"");
            values[place] = values[place] is null ? code.ReadExpression(",", ")") : throw ProgramBuilder.Syntax(
                $"value for parameter \"{code.Program.Variables[slots[place]].Name}\" "
                + $"of cursor \"{cursor.Name}\" specified more than once");
            if (code.Expect(",", ")") == ")" != (i == slots.Length - 1))
                throw ProgramBuilder.Syntax(
                    $"{(i == slots.Length - 1 ? "too many" : "not enough")} arguments for cursor \"{cursor.Name}\"");
        }

        foreach ((int slot, EmbeddedSql? value) in slots.Zip(values))
            code.EmitStore(slot, value!);
    }

    private void CompileFetch(bool isMove)
    {
        (FetchDirection direction, long? count, bool hasOperand) = (FetchDirection.Forward, 1, false);
        int distance = code.Tokens.Peek().Is(".") ? 3 : 1;
        if (!code.Tokens.Peek(distance).Is("into") && !code.Tokens.Peek(distance).Is(";"))
        {
            string word = code.Is("next", "prior", "first", "last", "absolute", "relative", "forward", "backward")
                ? code.Tokens.Take().Text : "forward";
            (direction, count) = word switch
            {
                "prior" or "backward" => (FetchDirection.Backward, 1),
                "first" or "absolute" => (FetchDirection.Absolute, 1),
                "last" => (FetchDirection.Absolute, -1),
                "relative" => (FetchDirection.Relative, 1),
                _ => (FetchDirection.Forward, 1),
            };
            bool hasCount = word is "absolute" or "relative" || (word is "forward" or "backward" && !code.Is("from", "in"));
            if (hasCount && word is "forward" or "backward" && !isMove)
                throw new SqlException(SqlState.FeatureNotSupported, "FETCH statement cannot return multiple rows");
            count = hasCount && code.Accept("all") ? null : count;
            hasOperand = hasCount && count is not null;
            if (hasOperand)
                code.EmitOperand(code.ReadExpression("from", "in"));
            code.Expect("from", "in");
        }

        int slot = ParseVariable();
        if (!isMove)
            code.Expect("into");
        BlockTarget[] into = isMove ? [] : code.ToTargets(code.Tokens.List(code.ReadName));
        Fetch fetch = new(0, "", direction, count, isMove);
        code.Emit(runner => runner.Cursors.FetchAsync(slot, fetch, hasOperand, into));
    }
}
