using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Compiles PL/pgSQL in one pass. This class has the blocks, assignments, conditionals and loops.</summary>
internal sealed class BlockCompiler(ProgramBuilder code)
{
    private const int DepthMax = 1_000;

    private readonly DeclarationCompiler _declarations = new(code);
    private readonly SqlStepCompiler _sql = new(code);
    private readonly CursorCompiler _cursors = new(code);
    private readonly RaiseCompiler _errors = new(code);
    private int _depth;

    /// <exception cref="SqlException">The code is invalid. The embedded SQL is not parsed yet.</exception>
    public static BlockProgram Compile(string text, Routine? routine)
    {
        ProgramBuilder? code = null;
        try
        {
            code = new ProgramBuilder(text, routine);
            new BlockCompiler(code).CompileBody();
            code.Program.TriggerFields = code.Program.IsTrigger ? TriggerFields.In(code.Tokens.TakenSince(0)) : null;
            return code.Program;
        }
        catch (SqlException error)
        {
            throw BlockErrors.OfCompilation(error, routine, code?.Line ?? 1);
        }
    }

    private void CompileBody()
    {
        _declarations.CompileOptions();
        _declarations.DeclareImplicit();
        CompileBlock(ParseLabel());
        code.Accept(";");
        code.Mark(code.Scope.Exit);
        if (code.Tokens.Current.Kind != TokenKind.End)
            throw code.Tokens.Unexpected();
    }

    private string? ParseLabel()
    {
        if (!code.Accept("<<"))
            return null;
        string label = code.Tokens.Label();
        code.Expect(">>");
        return label;
    }

    /// <summary>Reads the label after END, and leaves the scope.</summary>
    private void EndScope()
    {
        if (!code.Is(";") && code.Tokens.Current.Kind != TokenKind.End && code.Tokens.Label() is var end && end != code.Scope.Label)
        {
            throw ProgramBuilder.Syntax(code.Scope.Label is { } label ? $"end label \"{end}\" differs from block's label \"{label}\""
                : $"end label \"{end}\" specified for unlabeled block");
        }

        code.Mark(code.Scope.Exit);
        code.Scope = code.Scope.Outer!;
    }

    private void CompileBlock(string? label)
    {
        BlockScope scope = code.Scope = new BlockScope(code.Scope, label);
        _declarations.CompileSection();
        BlockStep entry = new(code.Line, "during statement block entry");
        code.Expect("begin");

        // Only the end of the block shows whether it has handlers, so the step that begins its subtransaction is filled in then.
        code.Program.Steps.Add(entry);
        JumpTarget body = code.Mark(new JumpTarget());
        CompileStatements();
        if (code.Accept("exception"))
        {
            code.EmitJump(scope.Exit);
            code.Scope = new BlockScope(scope, label: null);
            int state = code.Declare(BlockVariable.Of("sqlstate", SqlTypes.Text) with { IsConstant = true });
            code.Declare(BlockVariable.Of("sqlerrm", SqlTypes.Text) with { IsConstant = true });
            List<ErrorHandler> handlers = [];
            do
            {
                handlers.Add(new ErrorHandler(_errors.ParseConditions(), code.Mark(new JumpTarget())));
                CompileStatements();
                code.EmitJump(scope.Exit);
            }
            while (code.Is("when"));
            code.Scope = scope;
            ExceptionClause clause = new(body, handlers, scope.Exit, state);
            bool hasTrap = handlers.Any(static handler => handler.Catches(new SqlException(SqlState.Cancelled, "")));
            code.Program.Steps[body.At - 1] = entry with
            {
                Run = (runner, _) => runner.Enter(hasTrap ? Subtransaction.WithTrap(clause, runner.Context) : new Subtransaction(clause)),
                FlushesInserts = true,
            };
        }

        code.Expect("end");
        EndScope();
    }

    private void CompileStatements()
    {
        StackGuard.Check();
        if (++_depth > DepthMax)
            throw StackGuard.TooDeep();
        BlockStep outer = code.Current;
        while (IsAtAssignment || !code.Is("end", "else", "elsif", "elseif", "exception", "when"))
        {
            CompileStatement();
            code.Expect(";");
        }

        code.Current = outer;
        _depth--;
    }

    private bool IsAtAssignment => code.Tokens.Peek() is { Kind: TokenKind.Symbol, Text: ":=" or "=" or "[" or "." };

    private void Begin(string kind) => code.Current = new BlockStep(code.Line, $"at {kind}");

    private void CompileStatement()
    {
        string? label = ParseLabel();
        string word = code.Tokens.Current.Kind is TokenKind.Keyword or TokenKind.Identifier ? code.Tokens.Current.Text : "";
        Begin(word.ToUpperInvariant());
        if (label is null && IsAtAssignment)
            CompileAssignment();
        else if (word is "begin" or "declare")
            CompileBlock(label);
        else if (word is "loop" or "while" or "for" or "foreach")
            CompileLoop(label);
        else if (label is not null)
            throw code.Tokens.Unexpected();
        else if (code.Accept("if"))
            CompileIf();
        else if (code.Accept("case"))
            CompileCase();
        else if (code.Accept("exit", "continue"))
            CompileJump(isExit: word == "exit");
        else if (!code.Accept("null") && !_errors.TryCompile() && !_cursors.TryCompile())
            _sql.Compile();
    }

    private void CompileAssignment()
    {
        Begin("assignment");
        BlockTarget start = code.ToTarget(code.ReadName());
        List<TargetPart> path = [.. start.Path];
        while (code.Is("[", "."))
            path.Add(code.Expect("[", ".") == "." ? new TargetPart(code.Tokens.Label()) : CompileSubscript());
        code.Expect(":=", "=");
        BlockTarget target = start with { Path = [.. path] };
        if (path.Count == 0)
            code.EmitStore(target.Slot, code.ReadExpression());
        else
            code.Emit(code.ReadExpression(), (runner, value) => runner.AssignPart(target, value));
    }

    private TargetPart CompileSubscript()
    {
        bool hasFirst = !code.Is(":");
        if (hasFirst)
            code.EmitOperand(code.ReadExpression(":", "]"));
        TargetPart part = code.Accept(":") ? new(Field: null, IsSlice: true, hasFirst, HasUpper: !code.Is("]")) : new(Field: null);
        if (part is { IsSlice: true, HasUpper: true })
            code.EmitOperand(code.ReadExpression("]"));
        code.Expect("]");
        return part;
    }

    // ---- conditionals

    private void CompileIf()
    {
        JumpTarget end = new();
        do
            CompileBranch(code.ReadExpression("then"), end);
        while (code.Accept("elsif", "elseif"));
        if (code.Accept("else"))
            CompileStatements();
        code.Expect("end");
        code.Expect("if");
        code.Mark(end);
    }

    private void CompileBranch(EmbeddedSql condition, JumpTarget end)
    {
        JumpTarget next = new();
        code.Expect("then");
        code.EmitJumpUnless(condition, next);
        CompileStatements();
        if (code.Is("elsif", "elseif", "else", "when") || code.Tokens.Peek().Is("case"))
            code.Emit(value: null, (runner, _) => runner.Next = end.At);
        code.Mark(next);
    }

    private void CompileCase()
    {
        string? operand = code.Is("when") ? null : $"case value {code.Program.Variables.Count}";
        if (operand is not null)
            code.EmitStore(code.Declare(BlockVariable.Of(operand, SqlTypes.Any)), code.ReadExpression("when"));
        JumpTarget end = new();
        do
        {
            code.Expect("when");
            string test = code.ReadText("then");
            CompileBranch(code.Embed(operand is null ? test : $"\"{operand}\" IN ({test})", isExpression: true), end);
        }
        while (code.Is("when"));
        if (code.Accept("else"))
        {
            CompileStatements();
        }
        else
        {
            code.Emit(value: null, static (runner, _) => runner.Raise(
                new SqlException(SqlState.CaseNotFound, "case not found") { Hint = "CASE statement is missing ELSE part." }));
        }

        code.Expect("end");
        code.Expect("case");
        code.Mark(end);
    }

    // ---- loops

    private void CompileJump(bool isExit)
    {
        string? label = code.Is("when", ";") ? null : code.Tokens.Label();
        BlockScope? scope = code.Scope;
        while (scope is not null && (label is null ? scope.Continue is null : scope.Label != label))
            scope = scope.Outer;
        JumpTarget target = scope is null ? throw ProgramBuilder.Syntax(
                label is not null ? $"there is no label \"{label}\" attached to any block or loop enclosing this statement"
                : isExit ? "EXIT cannot be used outside a loop, unless it has a label" : "CONTINUE cannot be used outside a loop")
            : isExit ? scope.Exit : scope.Continue ?? throw ProgramBuilder.Syntax($"block label \"{label}\" cannot be used in CONTINUE");
        JumpTarget after = new();
        if (code.Accept("when"))
            code.EmitJumpUnless(code.ReadExpression(), after);
        code.EmitJump(target);
        code.Mark(after);
    }

    private void CompileLoop(string? label)
    {
        BlockScope scope = code.Scope = new BlockScope(code.Scope, label) { Continue = new JumpTarget() };
        string kind = code.Is("loop") ? "loop" : code.Tokens.Take().Text;
        JumpTarget body = new(), next = scope.Continue!;
        if (kind is "loop" or "while")
            code.Mark(next);
        if (kind == "while")
            code.EmitJumpUnless(code.ReadExpression("loop"), scope.Exit);
        if (kind is "for" or "foreach")
        {
            BlockRegion region = new(body, scope.Exit);
            List<List<string>> names = code.Tokens.List(code.ReadName);
            if (kind == "for")
                CompileFor(names, region);
            else
                CompileForEach(code.ToTargets(names), region);
            code.Emit(value: null, (runner, _) => runner.Next = next.At);
        }

        code.Expect("loop");
        code.Mark(body);
        CompileStatements();
        if (kind is "for" or "foreach")
        {
            code.Mark(next);
            code.EmitControl(static runner => runner.AdvanceAsync());
        }
        else
        {
            code.Emit(value: null, (runner, _) => runner.Next = next.At);
        }

        code.Expect("end");
        code.Expect("loop");
        EndScope();
    }

    private void At(string kind) => code.Current = code.Current with { Place = $"at {kind}" };

    private void CompileForEach(BlockTarget[] targets, BlockRegion region)
    {
        At("FOREACH over array");
        int slice = code.Accept("slice") ? code.Tokens.Integer() : 0;
        code.Expect("in");
        code.Expect("array");
        code.Emit(code.ReadExpression("loop"),
            (runner, array) => runner.Enter(new ArrayLoop(region, targets, array, slice, runner.Variables)));
    }

    private void CompileFor(List<List<string>> names, BlockRegion region)
    {
        code.Expect("in");
        if (code.Accept("execute"))
        {
            At("FOR over EXECUTE statement");
            BlockTarget[] into = code.ToTargets(names);
            _sql.CompileDynamic("loop");
            code.Emit(runner => QueryLoop.EnterAsync(runner, region, into, query: null));
            return;
        }

        if (_cursors.TryCompileLoop(names, region))
            return;
        bool isReverse = code.Accept("reverse");
        string first = code.ReadText("loop", "..");
        if (!code.Accept(".."))
        {
            At("FOR over SELECT rows");
            BlockTarget[] into = isReverse ? throw ProgramBuilder.Syntax("cannot specify REVERSE in query FOR loop")
                : code.ToTargets(names);
            EmbeddedSql query = code.Embed(first, isExpression: false);
            code.Emit(runner => QueryLoop.EnterAsync(runner, region, into, query));
            return;
        }

        At("FOR with integer loop variable");
        code.EmitOperand(code.Embed(first, isExpression: true));
        code.EmitOperand(code.ReadExpression("loop", "by"));
        if (code.Accept("by"))
            code.EmitOperand(code.ReadExpression("loop"));
        int slot = names is [[var name]] ? code.Declare(BlockVariable.Of(name, SqlTypes.Int4))
            : throw ProgramBuilder.Syntax("integer FOR loop must have only one target variable");
        code.Emit(value: null, (runner, _) =>
            runner.Enter(new CountingLoop(region, slot, isReverse, runner.TakeOperands(), runner.Variables.Converter)));
    }
}
