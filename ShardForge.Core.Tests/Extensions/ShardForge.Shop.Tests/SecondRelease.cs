using Microsoft.AspNetCore.Hosting;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Samples.Shop;

[assembly: HostingStartup(typeof(ShardForge.Tests.Shop.SecondRelease))]

namespace ShardForge.Tests.Shop;

/// <summary>Turns the sample into its next release, which has one more migration, when a <see cref="Pod"/> loads this assembly.</summary>
public sealed class SecondRelease : IHostingStartup
{
    public void Configure(IWebHostBuilder builder) => builder.ConfigureServices(static services => services.ConfigureDbContext<Store>(
        static ef => ef.UseNpgsql(static npgsql => npgsql.MigrationsAssembly(typeof(SecondRelease).Assembly))));

    [DbContext(typeof(Store)), Migration("20260201000000_AddState")]
    internal sealed class AddState : Migration
    {
        protected override void Up(MigrationBuilder migrationBuilder)
        {
            migrationBuilder.AddColumn<string>("State", "Orders", type: "text", defaultValue: "new");
            migrationBuilder.Sql("""update "Orders" set "State" = 'old';""");
            migrationBuilder.CreateIndex("IX_Orders_Product", "Orders", "Product");
            migrationBuilder.AddColumn<string>("Note", "Products", type: "text", nullable: true);
            migrationBuilder.Sql("""update "Products" set "Price" = "Price" * 10;""");
        }
    }
}
