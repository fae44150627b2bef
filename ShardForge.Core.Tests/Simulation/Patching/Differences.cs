using Mono.Cecil;
using Mono.Cecil.Cil;

namespace ShardForge.Tests.Simulation;

/// <summary>Instructions that load whether a <see cref="Mutation"/> would change this pass, and leave the operands on the stack.</summary>
/// <remarks>
/// <c>a &lt;= b</c> differs from <c>a &lt; b</c> only for equal operands, and a dropped <c>await</c> only for a task that is unfinished or
/// has failed. A seed without such a pass has the same history with the mutant, and need not run again.
/// </remarks>
internal static class Differences
{
    public static Instruction Always() => Instruction.Create(OpCodes.Ldc_I4_1);

    /// <summary>Returns <c>Int32</c> or <c>Int64</c> if an instruction plainly loads such a number, and otherwise null.</summary>
    public static MetadataType? FindInteger(MethodDefinition method, Instruction load) => load.OpCode.Code switch
    {
        Code.Add or Code.Sub or Code.Mul or Code.Div or Code.Div_Un or Code.Rem or Code.Rem_Un =>
            FindInteger(method, load.Previous) is MetadataType.Int64 ? MetadataType.Int64 : FindSmallInteger(method, load),
        Code.Ldloc or Code.Ldarg or Code.Ldfld or Code.Ldsfld or Code.Call or Code.Callvirt => TypeOf(load.Operand)?.MetadataType switch
        {
            >= MetadataType.Char and <= MetadataType.UInt32 => MetadataType.Int32,
            MetadataType.Int64 or MetadataType.UInt64 => MetadataType.Int64,
            _ => null,
        },
        _ => load.OpCode.StackBehaviourPush == StackBehaviour.Pushi8 ? MetadataType.Int64
            : load.OpCode.Code is Code.Ldc_I4 or Code.Conv_I4 or Code.Ldelem_I4 or Code.Ldind_I4 ? MetadataType.Int32 : null,
    };

    /// <param name="method">The method with the jump.</param>
    /// <param name="operand">The type of the numbers that it compares, if that is known.</param>
    public static Instruction[] OfJump(MethodDefinition method, MetadataType? operand)
    {
        if (operand is null)
            return [Always()];
        TypeReference type = operand == MetadataType.Int64 ? method.Module.TypeSystem.Int64 : method.Module.TypeSystem.Int32;
        (VariableDefinition left, VariableDefinition right) = (AddLocal(method, type), AddLocal(method, type));
        return [.. Store(left, right), .. Load(left, right), .. Load(left, right), Instruction.Create(OpCodes.Ceq)];
    }

    public static Instruction[] OfOperators(MethodDefinition method, MethodReference one, MethodReference other)
    {
        VariableDefinition left = AddLocal(method, one.Parameters[0].ParameterType);
        VariableDefinition right = AddLocal(method, one.Parameters[1].ParameterType);
        return
        [
            .. Store(left, right), .. Load(left, right), .. Load(left, right), Instruction.Create(OpCodes.Call, one),
            .. Load(left, right), Instruction.Create(OpCodes.Call, other), Instruction.Create(OpCodes.Xor),
        ];
    }

    /// <summary>The stack has a task and the argument of <c>ConfigureAwait</c>.</summary>
    public static Instruction[] OfAwait(MethodDefinition method, TypeReference task)
    {
        TypeReference flag = method.Module.TypeSystem.Boolean;
        (VariableDefinition isDone, VariableDefinition argument) = (AddLocal(method, flag), AddLocal(method, flag));
        return
        [
            .. Store(argument), Instruction.Create(OpCodes.Dup),
            Instruction.Create(OpCodes.Call, new MethodReference("get_IsCompletedSuccessfully", flag, task) { HasThis = true }),
            .. Store(isDone), .. Load(argument, isDone), Instruction.Create(OpCodes.Ldc_I4_0), Instruction.Create(OpCodes.Ceq),
        ];
    }

    // An integer may also be added to a pointer, so the other operand must be known too.
    private static MetadataType? FindSmallInteger(MethodDefinition method, Instruction sum) =>
        sum.Previous.OpCode.StackBehaviourPop == StackBehaviour.Pop0 && FindInteger(method, sum.Previous) is not null
            ? FindInteger(method, sum.Previous.Previous) : null;

    private static TypeReference? TypeOf(object operand) => operand switch
    {
        VariableDefinition local => local.VariableType,
        ParameterDefinition parameter => parameter.ParameterType,
        FieldReference member => member.FieldType,
        MethodReference called => called.ReturnType,
        _ => null,
    };

    private static VariableDefinition AddLocal(MethodDefinition method, TypeReference type)
    {
        method.Body.Variables.Add(new(type));
        return method.Body.Variables[^1];
    }

    private static IEnumerable<Instruction> Store(params VariableDefinition[] locals) =>
        Enumerable.Reverse(locals).Select(static local => Instruction.Create(OpCodes.Stloc, local));

    private static IEnumerable<Instruction> Load(params VariableDefinition[] locals) =>
        locals.Select(static local => Instruction.Create(OpCodes.Ldloc, local));
}
