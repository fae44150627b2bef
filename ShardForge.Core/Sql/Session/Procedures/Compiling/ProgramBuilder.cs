using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>What the compilers of PL/pgSQL share: the tokens, the names in scope, and the program that they add steps to.</summary>
internal sealed class ProgramBuilder(string code, Routine? routine)
{
    private int _nameCount, _line = 1, _lineAt;

    public Grammar Grammar { get; } = new(code, parameterNames: null);

    public TokenReader Tokens => Grammar.Tokens;

    public BlockProgram Program { get; } = new(routine);

    public BlockScope Scope { get; set; } = new(outer: null, routine?.Name ?? "inline_code_block");

    /// <summary>The line and the kind of the statement whose steps are being added.</summary>
    public BlockStep Current { get; set; } = new(1, "during function entry");

    /// <summary>The line of the current token.</summary>
    public int Line
    {
        get
        {
            _line += Tokens.Text.AsSpan(_lineAt, Tokens.Current.Start - _lineAt).Count('\n');
            _lineAt = Tokens.Current.Start;
            return _line;
        }
    }

    public static SqlException Syntax(string message) => new(SqlState.SyntaxError, message);

    public SqlException SyntaxHere(string message) => Syntax(Tokens.Current.Kind == TokenKind.End ? $"{message} at end of input"
        : $"{message} at or near \"{Tokens.Text[Tokens.Current.Start..Tokens.Current.End]}\"");

    // ---- tokens

    /// <summary>Returns whether the current token is one of the words. Most words of PL/pgSQL are not keywords of SQL.</summary>
    public bool Is(params ReadOnlySpan<string> words) =>
        Tokens.Current.Kind is TokenKind.Keyword or TokenKind.Identifier or TokenKind.Symbol && words.Contains(Tokens.Current.Text);

    public bool Accept(params ReadOnlySpan<string> words)
    {
        if (!Is(words))
            return false;
        Tokens.Take();
        return true;
    }

    public string Expect(params ReadOnlySpan<string> words) => Is(words) ? Tokens.Take().Text : throw Tokens.Unexpected();

    /// <summary>Reads a dotted name, whose first part may be a parameter such as <c>$1</c>.</summary>
    public List<string> ReadName()
    {
        List<string> parts = [Tokens.Current.Kind == TokenKind.Parameter ? $"${Tokens.Take().Text}" : Tokens.Label()];
        while (Accept("."))
            parts.Add(Tokens.Label());
        return parts;
    }

    /// <summary>Returns the text up to a semicolon or one of the words, ignoring those in brackets.</summary>
    public string ReadText(params ReadOnlySpan<string> ends)
    {
        int start = Tokens.Current.Start, depth = 0;
        for (Token previous = default; depth > 0 || !(Is(";") || (Is(ends) && !previous.Is("."))); previous = Tokens.Take())
        {
            depth += Is("(", "[") ? 1 : Is(")", "]") ? -1 : 0;
            if (depth < 0 || Is(";") || Tokens.Current.Kind == TokenKind.End)
                throw depth == 0 ? Tokens.Unexpected() : SyntaxHere("mismatched parentheses");
        }

        return start < Tokens.EndOfPrevious ? Tokens.Text[start..Tokens.EndOfPrevious] : throw SyntaxHere("missing expression");
    }

    public EmbeddedSql ReadExpression(params ReadOnlySpan<string> ends) => Embed(ReadText(ends), isExpression: true);

    public EmbeddedSql Embed(string source, bool isExpression)
    {
        Program.Texts.Add(new EmbeddedSql(Program.Texts.Count, source, isExpression, Scope, _nameCount));
        return Program.Texts[^1];
    }

    // ---- variables

    public int Declare(BlockVariable variable)
    {
        Program.Variables.Add(variable);
        AddName(variable.Name, Program.Variables.Count - 1);
        return Program.Variables.Count - 1;
    }

    public void AddName(string name, int slot)
    {
        if (!Scope.TryAdd(name, slot, _nameCount++) && Scope.Outer is not null)
            throw Syntax($"duplicate declaration at or near \"{name}\"");
    }

    public void NoteShadowing(string name)
    {
        if (FindVariable([name]) is not null)
            Program.Shadowing.Add(name);
    }

    /// <summary>Returns the slot of the variable that the whole name refers to, or null.</summary>
    public int? FindVariable(IReadOnlyList<string> name) => Scope.Find(name, static _ => false)?.Slot;

    public BlockTarget ToTarget(List<string> name)
    {
        (int slot, int parts) = Scope.Find(name, static _ => false) ?? Scope.Find(name, static _ => true)
            ?? throw Syntax($"\"{string.Join('.', name)}\" is not a known variable");
        return Program.Variables[slot].IsConstant ? throw BlockErrors.Constant(Program.Variables[slot])
            : new BlockTarget(slot, [.. name.Skip(parts).Select(static field => new TargetPart(field))]);
    }

    /// <summary>Resolves the targets of an INTO clause or a loop. If there are several, none of them may be a row.</summary>
    public BlockTarget[] ToTargets(List<List<string>> names)
    {
        BlockTarget[] targets = [.. names.Select(ToTarget)];
        List<BlockVariable> variables = Program.Variables;
        foreach (BlockTarget target in targets.Where(each => targets.Length > 1 && each.Path.Length == 0))
        {
            Program.TypeChecks.Add(types =>
            {
                if (types[target.Slot].IsRow)
                    throw Syntax(ReferenceEquals(target, targets[0]) ? "record variable cannot be part of multiple-item INTO list"
                        : $"\"{variables[target.Slot].Name}\" is not a scalar variable");
            });
        }

        return targets;
    }

    // ---- steps

    public void Emit(EmbeddedSql? value, Action<BlockRunner, Datum> run) => Program.Steps.Add(Current with { Value = value, Run = run });

    public void Emit(Func<BlockRunner, ValueTask> run) => Program.Steps.Add(Current with { RunAsync = run, FlushesInserts = true });

    /// <summary>Adds a step that only chooses the next one.</summary>
    public void EmitControl(Func<BlockRunner, ValueTask> run) => Program.Steps.Add(Current with { RunAsync = run });

    public void EmitStore(int slot, EmbeddedSql value) => Program.Steps.Add(Current with { Value = value, Slot = slot });

    /// <summary>Adds a step that computes one of the operands of the statement's last step.</summary>
    public void EmitOperand(EmbeddedSql value) => Emit(value, static (runner, operand) => runner.Operands.Add(operand));

    public void EmitJump(JumpTarget target) => EmitControl(runner => runner.JumpAsync(target));

    public void EmitJumpUnless(EmbeddedSql condition, JumpTarget target) => Emit(condition, (runner, value) =>
    {
        if (!runner.Variables.Converter.IsTrue(value))
            runner.Next = target.At;
    });

    /// <summary>Makes a target point at the next step.</summary>
    public JumpTarget Mark(JumpTarget target)
    {
        target.At = Program.Steps.Count;
        return target;
    }
}
