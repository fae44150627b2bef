using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Compiles the options before a body, the variables that every routine has, and the DECLARE section of a block.</summary>
internal sealed class DeclarationCompiler(ProgramBuilder code)
{
    public void CompileOptions()
    {
        while (code.Accept("#"))
        {
            string option = code.Expect("variable_conflict", "print_strict_params", "option");
            if (option == "variable_conflict")
                code.Program.Conflict = BlockPlans.ToConflict(code.Expect("error", "use_variable", "use_column"));
            else if (option == "print_strict_params")
                code.Program.PrintsStrictParameters = code.Expect("on", "off") == "on";
            else
                code.Expect("dump");
        }
    }

    public void DeclareImplicit()
    {
        Routine? routine = code.Program.Routine;
        foreach ((int slot, RoutineParameter parameter) in (routine?.Parameters ?? []).Index())
        {
            if (parameter.Name.Length > 0 && code.FindVariable([parameter.Name]) is not null)
                throw new SqlException(SqlState.InvalidFunctionDefinition, $"parameter name \"{parameter.Name}\" used more than once");
            string number = $"${slot + 1}";
            code.Declare(new BlockVariable(parameter.Name.Length > 0 ? parameter.Name : number, types => types.OfRoutine(parameter.Type)));
            code.AddName(number, slot);
        }

        code.Declare(BlockVariable.Of("found", SqlTypes.Boolean));
        foreach ((string name, SqlType type) in code.Program.IsTrigger ? TriggerVariables.All
            : code.Program.IsEventTrigger ? TriggerVariables.OfEvents : [])
        {
            code.Declare(BlockVariable.Of(name, type));
        }

        if (routine is not null && code.Program.OutputSlots.Length == 0 && SqlTypes.TryGet(routine.Result, out SqlType? result)
            && PolymorphicTypes.Is(result))
            code.Declare(new BlockVariable("$0", types => types.OfRoutine(routine.Result)));
    }

    public void CompileSection()
    {
        while (code.Accept("declare"))
        {
            while (!code.Is("begin", "declare"))
            {
                code.Current = new BlockStep(code.Line, "during statement block local variable initialization");
                if (code.Is("<<"))
                    throw ProgramBuilder.Syntax("block label must be placed before DECLARE, not after");
                string name = code.Tokens.Label();
                code.NoteShadowing(name);
                if (code.Accept("alias"))
                    CompileAlias(name);
                else if (code.Is("cursor", "scroll", "no"))
                    CompileCursor(name);
                else
                    CompileVariable(name);
                code.Expect(";");
            }
        }
    }

    private void CompileAlias(string name)
    {
        code.Expect("for");
        List<string> other = code.ReadName();
        code.AddName(name, code.FindVariable(other)
            ?? throw new SqlException(SqlState.UndefinedObject, $"variable \"{string.Join('.', other)}\" does not exist"));
    }

    private void CompileCursor(string name)
    {
        bool? canScroll = CursorCompiler.ParseScroll(code);
        code.Expect("cursor");
        BlockScope outer = code.Scope;
        code.Scope = new BlockScope(outer, name);
        int[] arguments = code.Is("(") ? [.. code.Tokens.ListInBrackets(DeclareArgument)] : [];
        code.Expect("for", "is");
        EmbeddedSql query = code.Embed(code.ReadText(), isExpression: false);
        query.IsOfCursor = true;
        code.Scope = outer;
        EmitReset(code.Declare(BlockVariable.Of(name, SqlTypes.RefCursor) with { Cursor = new BoundCursor(query, arguments, canScroll) }));
    }

    private int DeclareArgument()
    {
        string name = code.Tokens.Label();
        code.NoteShadowing(name);
        return code.Declare(new BlockVariable(name, ParseType()) { Line = code.Line });
    }

    private void CompileVariable(string name)
    {
        bool isConstant = code.Accept("constant");
        BlockVariable variable = new(name, ParseType()) { Line = code.Current.Line, IsConstant = isConstant };
        variable = variable with { Collation = code.Accept("collate") ? code.Tokens.ObjectName() : null };
        variable = variable with { IsNotNull = code.Tokens.Accept("not", "null") };

        // The default cannot see the variable itself, so "x int := x + 1" reads an outer x.
        if (code.Accept(":=", "=", "default") && code.ReadExpression() is var value)
            code.EmitStore(code.Declare(variable), value);
        else if (!variable.IsNotNull)
            EmitReset(code.Declare(variable));
        else
            throw new SqlException(SqlState.NullNotAllowed, $"variable \"{name}\" must have a default value, since it's declared NOT NULL");
    }

    private void EmitReset(int slot) => code.Emit(value: null, (runner, _) => runner.Variables.Store(slot, Datum.Null));

    private Func<DeclaredTypes, TypeField> ParseType()
    {
        int length = 1;
        while (code.Tokens.Peek(length).Is("."))
            length += 2;
        if (!code.Tokens.Peek(length).Is("%"))
        {
            TypeReference reference = code.Grammar.Types.Parse();
            return reference.IsSetOf ? throw ProgramBuilder.Syntax("invalid type name \"setof\"") : types => types.Of(reference);
        }

        List<string> parts = code.ReadName();
        code.Expect("%");
        ObjectName name = new(0, parts.Count > 1 ? parts[^2] : null, parts[^1]) { Catalog = parts.Count > 2 ? parts[^3] : null };
        bool isRow = code.Expect("type", "rowtype") == "rowtype";
        if (code.Tokens.IsAny("[", "array"))
            throw SqlException.NotSupported("An array of %TYPE or %ROWTYPE");
        if (isRow)
            return types => types.OfRow(name);
        if (code.FindVariable(parts) is { } slot)
            return types => types.OfVariable(slot);
        return parts.Count == 1 ? throw ProgramBuilder.Syntax($"invalid type name \"{parts[0]}%TYPE\"") : types => types.OfColumn(name);
    }
}
