using Mono.Cecil;
using Mono.Cecil.Cil;

namespace ShardForge.Tests.Simulation;

/// <summary>A small bug that the patcher can put at one instruction, behind a switch.</summary>
/// <param name="Kind">What goes wrong: an <c>fsync</c>, a <c>wait</c>, a <c>guard</c>, a <c>write</c> or a <c>comparison</c>.</param>
/// <param name="Statement">The statement that it changes.</param>
/// <param name="Apply">Changes the method. It gets instructions that take whether the mutant would change anything in this pass, note
/// that, and load whether it is to do so.</param>
internal sealed record Mutation(string Kind, Statement Statement, Action<Instruction[]> Apply)
{
    private static readonly string[] s_writes =
        ["Write", "Put", "Delete", "Rename", "SetLength", "Append", "Save", "Add", "Remove", "Enqueue", "Clear"];

    // Each comparison of numbers, and the one that differs from it for equal numbers.
    private static readonly (OpCode One, OpCode Other)[] s_neighbours =
        [(OpCodes.Blt, OpCodes.Ble), (OpCodes.Bgt, OpCodes.Bge), (OpCodes.Blt_Un, OpCodes.Ble_Un), (OpCodes.Bgt_Un, OpCodes.Bge_Un)];

    /// <summary>A name such as <c>guard-VersionSet.Roll-2</c>, for the second guard of that method.</summary>
    public string Name { get; private init; } = "";

    public static IEnumerable<Mutation> FindAll(IEnumerable<Statement> statements) => statements
        .Where(static each => !each.IsAssertion && each.Method is not { IsConstructor: true, IsStatic: true }).SelectMany(Find)
        .GroupBy(static each => $"{each.Kind}-{each.Statement.MethodName}", StringComparer.Ordinal)
        .SelectMany(static same => same.Select((each, i) => each with { Name = $"{same.Key}-{i + 1}" }));

    private static IEnumerable<Mutation> Find(Statement statement)
    {
        MethodDefinition method = statement.Method;
        foreach (Instruction jump in Edges.DecisionsOf(statement).Where(static each => each.Operand is Instruction))
        {
            OpCode neighbour = s_neighbours.SelectMany(static pair => new[] { pair, (pair.Other, pair.One) })
                .FirstOrDefault(pair => pair.Item1 == jump.OpCode, (default, OpCodes.Nop)).Item2;
            Instruction target = (Instruction)jump.Operand, pass = Instruction.Create(OpCodes.Brtrue, target);
            MetadataType? operand = neighbour == OpCodes.Nop ? null : Differences.FindInteger(method, jump.Previous);
            if (neighbour != OpCodes.Nop)
                yield return new("comparison", statement, isOn =>
                    Replace(method, jump, [.. Differences.OfJump(method, operand), .. isOn], Instruction.Create(neighbour, target)));
            else if (jump == statement.Code[^1] && Leaves(jump))
                yield return new("guard", statement, isOn => Edges.Divert(method, jump, [[Differences.Always(), .. isOn, pass], []]));
        }

        foreach (Instruction call in statement.Own.Where(static each => each.OpCode == OpCodes.Call || each.OpCode == OpCodes.Callvirt))
        {
            MethodReference called = (MethodReference)call.Operand;
            if (call.Previous?.OpCode.FlowControl == FlowControl.Meta || Substitute(called) is not (string kind, Instruction[] instead))
                continue;
            yield return new(kind, statement, isOn => Replace(method, call, [.. FindDifference(), .. isOn], instead));

            Instruction[] FindDifference() => kind switch
            {
                "wait" => Differences.OfAwait(method, called.DeclaringType),
                "comparison" => Differences.OfOperators(method, called, (MethodReference)instead[0].Operand),
                _ => [Differences.Always()],
            };
        }
    }

    // A guard is an "if" whose body at once throws, returns or goes on with a loop.
    private static bool Leaves(Instruction jump) => !Edges.IsFailedAssertion(jump.Next) && Edges.BlockAt(jump.Next).Last() is var end
        && end.Next == jump.Operand && end.OpCode.Code is Code.Throw or Code.Ret or Code.Leave;

    private static (string Kind, Instruction[] Instead)? Substitute(MethodReference called)
    {
        TypeReference type = called.DeclaringType;
        Instruction[] drop = [.. Enumerable.Range(0, called.Parameters.Count + (called.HasThis ? 1 : 0)).Select(static _ => Pop())];
        bool isVoid = called.ReturnType.MetadataType == MetadataType.Void;
        if (isVoid && (called.Name is "FlushDirectory" || (called.Name, type.Name) is ("Flush", "IFile")))
            return ("fsync", drop);

        // An encoder that leaves out bytes fails at once, which would only flatter the result.
        bool isEncoder = type.Name is "BinaryPrimitives" or "ByteList" || type.Name.EndsWith("Writer", StringComparison.Ordinal);

        // A message that lacks a word keeps all data.
        bool isMessage = type.Name is "StringBuilder" || type.Name.EndsWith("InterpolatedStringHandler", StringComparison.Ordinal);
        if (isVoid && !isEncoder && !isMessage
            && Array.Exists(s_writes, verb => called.Name.StartsWith(verb, StringComparison.Ordinal)))
        {
            return ("write", drop);
        }

        // The task goes on, but a completed one is awaited in its place.
        if (called is { Name: "ConfigureAwait", Parameters: [{ ParameterType.MetadataType: MetadataType.Boolean }] })
        {
            Instruction[] again = [Instruction.Create(OpCodes.Ldc_I4_0), Instruction.Create(OpCodes.Call, called)];
            return type.Name switch
            {
                "Task" =>
                    ("wait", [.. drop, Instruction.Create(OpCodes.Call, new MethodReference("get_CompletedTask", type, type)), .. again]),
                "ValueTask" => ("wait", [Pop(), Instruction.Create(OpCodes.Dup), Instruction.Create(OpCodes.Initobj, type), .. again]),
                _ => null,
            };
        }

        string? other = called.Name switch
        {
            "op_LessThan" or "op_GreaterThan" => called.Name + "OrEqual",
            "op_LessThanOrEqual" or "op_GreaterThanOrEqual" => called.Name[..^"OrEqual".Length],
            _ => null,
        };
        if (other is null || type.Namespace == "System" || type.Resolve().Methods.All(each => each.Name != other))
            return null;
        MethodReference neighbour = new(other, called.ReturnType, type);
        foreach (ParameterDefinition parameter in called.Parameters)
            neighbour.Parameters.Add(new(parameter.ParameterType));
        return ("comparison", [Instruction.Create(OpCodes.Call, neighbour)]);
    }

    private static Instruction Pop() => Instruction.Create(OpCodes.Pop);

    // Jumps lead to the original instruction, so that becomes the start of the new code, and a copy does its work.
    private static void Replace(MethodDefinition method, Instruction original, Instruction[] isOn, params Instruction[] instead)
    {
        Instruction copy = Instruction.Create(OpCodes.Nop), end = Instruction.Create(OpCodes.Nop);
        (copy.OpCode, copy.Operand, original.OpCode, original.Operand) = (original.OpCode, original.Operand, OpCodes.Nop, null);
        Edges.InsertAfter(method, original,
            [.. isOn, Instruction.Create(OpCodes.Brfalse, copy), .. instead, Instruction.Create(OpCodes.Br, end), copy, end]);
    }
}
