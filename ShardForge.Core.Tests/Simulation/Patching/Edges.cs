using Mono.Cecil;
using Mono.Cecil.Cil;

namespace ShardForge.Tests.Simulation;

/// <summary>Finds the decisions of a statement, and puts code on the ways out of them.</summary>
internal static class Edges
{
    /// <summary>Returns the conditional jumps, without those for a task that has completed or a delegate that is cached.</summary>
    public static IEnumerable<Instruction> DecisionsOf(Statement statement) => statement.IsAssertion ? [] : statement.Own.Where(
        static jump => jump.OpCode.FlowControl == FlowControl.Cond_Branch
            && !(jump.Previous.Operand is MethodReference called && called.DeclaringType.Name.Contains("Awaiter", StringComparison.Ordinal)
                && called.Name == "get_IsCompleted")
            && jump.Previous.Previous?.Operand is not FieldReference { Name: ['<', '>', '9', ..] or ['<', >= '0' and <= '9', ..] });

    /// <summary>Returns where a jump can lead. The first way is that to the next instruction.</summary>
    public static Instruction[] WaysOf(Instruction jump) => [jump.Next, .. jump.Operand as Instruction[] ?? [(Instruction)jump.Operand]];

    /// <summary>Returns the instructions from one on, up to the first that jumps, returns or throws.</summary>
    public static IEnumerable<Instruction> BlockAt(Instruction first)
    {
        Instruction next = first;
        for (; next.OpCode.FlowControl is FlowControl.Next or FlowControl.Call or FlowControl.Meta; next = next.Next)
            yield return next;
        yield return next;
    }

    /// <summary>Whether only a bug can lead here.</summary>
    public static bool IsFailedAssertion(Instruction way) => BlockAt(way).Any(static each => each.Operand
        is MethodReference { DeclaringType.Name: "UnreachableException" or "SwitchExpressionException" }
        or MethodReference { Name: "ThrowSwitchExpressionException" or "ThrowInvalidOperationException" });

    /// <summary>Makes each way of a jump, in the order of <see cref="WaysOf"/>, pass through code of its own.</summary>
    public static void Divert(MethodDefinition method, Instruction jump, Instruction[][] code)
    {
        Instruction[][] detours =
            [.. WaysOf(jump).Select(Instruction[] (way, i) => [.. code[i], Instruction.Create(OpCodes.Br, way)])];
        jump.Operand = jump.Operand is Instruction ? detours[1][0] : detours.Skip(1).Select(static detour => detour[0]).ToArray();
        InsertAfter(method, jump, detours.SelectMany(static detour => detour));
    }

    public static void InsertAfter(MethodDefinition method, Instruction place, IEnumerable<Instruction> code)
    {
        int at = method.Body.Instructions.IndexOf(place);
        foreach (Instruction instruction in code)
            method.Body.Instructions.Insert(++at, instruction);
    }
}
