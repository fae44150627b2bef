using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;

namespace ShardForge.Samples.Shop;

/// <summary>The model as of the last migration. <c>dotnet ef migrations add</c> compares with it, and replaces this file.</summary>
[DbContext(typeof(Store))]
internal sealed class StoreModelSnapshot : ModelSnapshot
{
    protected override void BuildModel(ModelBuilder modelBuilder) => modelBuilder
        .Entity("ShardForge.Samples.Shop.Product", static product =>
        {
            product.Property<string>("Id");
            product.Property<decimal>("Price");
            product.ToTable("Products").HasKey("Id");
        })
        .Entity("ShardForge.Samples.Shop.Order", static order =>
        {
            order.Property<Guid>("Id").ValueGeneratedOnAdd();
            order.Property<string>("Product").IsRequired();
            order.Property<int?>("Invoice");
            order.ToTable("Orders").HasKey("Id");
        });
}
