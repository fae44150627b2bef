using Mono.Cecil;
using Mono.Cecil.Cil;
using Mono.Cecil.Rocks;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes each basic block of an assembly add its instructions to the counters of the running <see cref="Cpu"/>.</summary>
/// <remarks>The runtime's code is not counted, because the simulator uses it too. A call into it has a fixed weight instead.</remarks>
internal static class WorkPatch
{
    /// <summary>The name of the field through which a patched assembly finds the counters.</summary>
    public const string Field = "WorkCounters";

    public const int TypesPerAssembly = 2_048, TypesMax = 7 * TypesPerAssembly;

    // The JIT compiler inlines such blocks as accessors, and little is left of them.
    private const int CountedInstructionsMin = 4;

    private const int RuntimeCall = 10, Allocation = 40, LinqCall = 100, JsonCall = 10_000;

    public static IReadOnlyList<string> Assemblies { get; } = [.. Probes.Assemblies, "DotNext.Net.Cluster", "DotNext.Threading"];

    public static string ListOf(string folder, string assembly) => Path.Combine(folder, assembly + ".types");

    /// <returns>The names of the types, in the order of their counters.</returns>
    public static string[] Apply(ModuleDefinition module, TypeDefinition table)
    {
        TypeDefinition[] types = [.. module.Types.Where(type => type != table)];
        if (types.Length > TypesPerAssembly)
            throw new InvalidOperationException($"{module.Name} has more than {nameof(TypesPerAssembly)} types.");
        MethodDefinition count = AddCounter(module, table);
        int first = Assemblies.Index().Single(each => each.Item == module.Assembly.Name.Name).Index * TypesPerAssembly;

        // The files in memory stand for the kernel, whose work has its own prices.
        foreach ((int i, TypeDefinition type) in types.Index()
            .Where(static each => !each.Item.Name.StartsWith("InMemory", StringComparison.Ordinal)))
        {
            foreach (MethodDefinition method in MethodsOf(type).Where(static each => each.HasBody && each.Name != ".cctor"))
                Count(method, count, first + i);
        }

        return Array.ConvertAll(types, static type => type.FullName.Replace("ShardForge.", "", StringComparison.Ordinal));
    }

    private static IEnumerable<MethodDefinition> MethodsOf(TypeDefinition type) =>
        type.Methods.Concat(type.NestedTypes.SelectMany(MethodsOf));

    private static void Count(MethodDefinition method, MethodDefinition count, int type)
    {
        method.Body.SimplifyMacros();
        Instruction[] code = [.. method.Body.Instructions];
        HashSet<Instruction?> leaders =
        [
            .. code.Where(static each => each.OpCode.FlowControl is not (FlowControl.Next or FlowControl.Call or FlowControl.Meta))
                .SelectMany(static jump => jump.Operand is null ? [jump.Next] : Edges.WaysOf(jump)),
            .. method.Body.ExceptionHandlers.SelectMany(static it => new[] { it.TryStart, it.HandlerStart, it.FilterStart }),
        ];
        for (int end = code.Length, start = end - 1; start >= 0; start--)
        {
            if (start > 0 && !leaders.Contains(code[start]))
                continue;

            // Jumps lead to the first instruction, so the counter comes after it. Some instructions must stay beside the next one.
            int at = start, weight = code[start..end].Sum(WeightOf);
            while (at < end && (code[at].OpCode.OpCodeType == OpCodeType.Prefix || code[at].OpCode.Code is Code.Ldtoken or Code.Ldftn))
                at++;
            if (weight >= CountedInstructionsMin && at < end - 1)
            {
                method.Body.Instructions.Insert(at + 1, Instruction.Create(OpCodes.Ldc_I4, type * sizeof(long)));
                method.Body.Instructions.Insert(at + 2, Instruction.Create(OpCodes.Ldc_I4, weight));
                method.Body.Instructions.Insert(at + 3, Instruction.Create(OpCodes.Call, count));
            }

            end = start;
        }

        method.Body.OptimizeMacros();
    }

    private static int WeightOf(Instruction instruction) => instruction switch
    {
        { OpCode.Code: Code.Newarr } or { OpCode.Code: Code.Newobj, Operand: MethodReference { DeclaringType.IsValueType: false } } =>
            Allocation,
        { Operand: MethodReference { DeclaringType: { Name: "JsonSerializer" } } } => JsonCall,
        { Operand: MethodReference { DeclaringType.Namespace: "System.Linq" } } => LinqCall,
        { Operand: MethodReference { DeclaringType: { IsValueType: false } owner } }
            when owner.Namespace.StartsWith("System", StringComparison.Ordinal) && owner.Name is not ("Volatile" or "Unsafe") =>
            RuntimeCall,
        _ => 1,
    };

    // The method is: if (counters != null) { counters->Instructions += weight; *(counters->Profile + offset) += weight; }
    private static MethodDefinition AddCounter(ModuleDefinition module, TypeDefinition table)
    {
        FieldDefinition counters = new(Field, FieldAttributes.Public | FieldAttributes.Static, module.TypeSystem.IntPtr);
        MethodDefinition count = new("Count", MethodAttributes.Public | MethodAttributes.Static, module.TypeSystem.Void)
        {
            Parameters = { new(module.TypeSystem.Int32), new(module.TypeSystem.Int32) },
            NoInlining = true,
        };
        table.Fields.Add(counters);
        table.Methods.Add(count);
        ILProcessor il = count.Body.GetILProcessor();
        OpCode[] add = [OpCodes.Dup, OpCodes.Ldind_I8, OpCodes.Ldarg_1, OpCodes.Conv_I8, OpCodes.Add, OpCodes.Stind_I8];
        Instruction end = il.Create(OpCodes.Ret);
        il.Emit(OpCodes.Ldsfld, counters);
        il.Emit(OpCodes.Brfalse, end);
        il.Emit(OpCodes.Ldsfld, counters);
        Array.ForEach(add, il.Emit);
        il.Emit(OpCodes.Ldsfld, counters);
        Array.ForEach([OpCodes.Ldc_I4_8, OpCodes.Add, OpCodes.Ldind_I, OpCodes.Ldarg_0, OpCodes.Add, .. add], il.Emit);
        il.Append(end);
        return count;
    }
}
